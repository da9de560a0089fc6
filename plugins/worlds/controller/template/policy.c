// The decisions of the plugin `policy-name`.
#define SUMMARY "Annotates each namespace with the number of its pods."
#include "lifecycle.h"

#define ANNOTATION "example.com/pods"

typedef sampan_controller_0_1_0_types_key_t object_key_t;
typedef sampan_controller_0_1_0_types_plan_t plan_t;
typedef sampan_controller_0_1_0_reader_borrow_snapshot_t snapshot_t;

void exports_sampan_controller_0_1_0_policy_watches(exports_sampan_controller_0_1_0_policy_list_watch_t *ret) {
    CLEAR(ret);
    sampan_controller_0_1_0_types_watch_t *watch = PUSH(ret);
    watch->resource = copy(text("namespaces"));
    watch->mapping = SAMPAN_CONTROLLER_0_1_0_TYPES_MAPPING_ITSELF;
}

static object_key_t copy_key(const object_key_t *key) {
    return (object_key_t){copy(key->resource), copy(key->namespace_), copy(key->name)};
}

// An object in its desired state must cause no write, since each write triggers the controller again.
static void reconcile(object_key_t *key, snapshot_t snapshot, plan_t *plan) {
    sampan_controller_0_1_0_types_object_t object;
    if (!sampan_controller_0_1_0_reader_method_snapshot_get(snapshot, key, &object)) return;
    sampan_controller_0_1_0_types_query_t query = {.resource = text("pods"), .namespace_ = {true, key->name}};
    string_t pods = decimal(sampan_controller_0_1_0_reader_method_snapshot_count(snapshot, &query));
    string_t annotations = json_get(json_get(object.json, "metadata"), "annotations");
    if (!equal(json_inside(json_get(annotations, ANNOTATION)), pods)) {
        sampan_controller_0_1_0_types_write_t *write = PUSH(&plan->writes);
        write->key = copy_key(key);
        write->operation.tag = SAMPAN_CONTROLLER_0_1_0_TYPES_OPERATION_PATCH;
        write->operation.val.patch =
            JOIN(text("{\"metadata\":{\"annotations\":{\"" ANNOTATION "\":\""), pods, text("\"}}}"));
        write->expect.is_some = true;
        write->expect.val = object.revision;
    }
    *PUSH(&plan->wake_ups) = (sampan_controller_0_1_0_types_wake_up_t){copy_key(key), 10000};
    free(pods.ptr);
    sampan_controller_0_1_0_types_object_free(&object);
}

bool exports_sampan_controller_0_1_0_policy_reconcile(exports_sampan_controller_0_1_0_policy_list_key_t *keys,
                                                      snapshot_t snapshot, uint64_t now_ms, plan_t *ret,
                                                      string_t *err) {
    CLEAR(ret);
    for (size_t i = 0; i < keys->len; i++) reconcile(&keys->ptr[i], snapshot, ret);
    exports_sampan_controller_0_1_0_policy_list_key_free(keys);
    sampan_controller_0_1_0_reader_snapshot_drop_borrow(snapshot);
    return true;
}
