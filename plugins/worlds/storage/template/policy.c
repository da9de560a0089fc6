// The decisions of the plugin `policy-name`.
#define SUMMARY "Each volume is a directory."
#include "lifecycle.h"

// Each call gets a fresh instance, so no function frees its arguments.
typedef sampan_storage_types_request_t request_t;
typedef sampan_storage_types_layout_t layout_t;

bool exports_sampan_storage_policy_create(request_t *request, layout_t *ret, string_t *err) {
    sampan_storage_types_volume_t *volume = &request->volume;
    for (size_t i = 0; i < volume->access_modes.len; i++)
        if (volume->access_modes.ptr[i] >= SAMPAN_STORAGE_TYPES_ACCESS_MODE_READ_ONLY_MANY)
            return refuse(err, "a directory is on one node");
    if (volume->parameters.len || volume->mount_options.len)
        return refuse(err, "a directory has no parameters and no mount options");
    ret->backing.tag = SAMPAN_STORAGE_TYPES_BACKING_DIRECTORY;
    ret->bytes = volume->bytes;
    return true;
}

bool exports_sampan_storage_policy_clone(request_t *request, layout_t *source, layout_t *ret, string_t *err) {
    return refuse(err, "a directory cannot be copied");
}

bool exports_sampan_storage_policy_expand(request_t *request, layout_t *current, uint64_t *ret, string_t *err) {
    *ret = request->volume.bytes;
    return true;
}

bool exports_sampan_storage_policy_modify(request_t *request, layout_t *current,
                                          storage_list_tuple2_string_string_t *before, layout_t *ret, string_t *err) {
    return refuse(err, "a directory has no parameters");
}

bool exports_sampan_storage_policy_snapshot(request_t *request, layout_t *current, string_t *err) {
    return refuse(err, "a directory cannot be copied");
}

bool exports_sampan_storage_policy_delete(request_t *request, layout_t *current, sampan_storage_types_removal_t *ret,
                                          string_t *err) {
    *ret = SAMPAN_STORAGE_TYPES_REMOVAL_ERASE;
    return true;
}

// Is called for remote volumes only, like `detach` and `topology`.
bool exports_sampan_storage_policy_attach(request_t *request, layout_t *current, uint64_t epoch, string_t *err) {
    return true;
}

bool exports_sampan_storage_policy_detach(request_t *request, layout_t *current, uint64_t epoch, string_t *err) {
    return true;
}

bool exports_sampan_storage_policy_topology(request_t *request, layout_t *current, storage_list_string_t *ret,
                                            string_t *err) {
    CLEAR(ret);
    return true;
}

bool exports_sampan_storage_policy_stage(request_t *request, layout_t *current, uint64_t epoch,
                                         sampan_storage_types_stage_plan_t *ret, string_t *err) {
    CLEAR(ret);
    return true;
}

bool exports_sampan_storage_policy_publish(request_t *request, layout_t *current,
                                           sampan_storage_types_publish_plan_t *ret, string_t *err) {
    *ret = SAMPAN_STORAGE_TYPES_PUBLISH_PLAN_BIND;
    return true;
}

bool exports_sampan_storage_policy_capacity(request_t *request, sampan_storage_types_room_t *ret, string_t *err) {
    CLEAR(ret);
    ret->bytes.is_some = true;
    ret->bytes.val = request->node.free_bytes;
    return true;
}

// Returns true if something is wrong with the volume.
bool exports_sampan_storage_policy_health(request_t *request, layout_t *current, sampan_storage_types_probe_t *probe,
                                          string_t *ret) {
    if (probe->failure.is_some) *ret = probe->failure.val;
    return probe->failure.is_some;
}
