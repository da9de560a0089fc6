// The decisions of the plugin `policy-name`.
#define SUMMARY "Makes Services available at their own host names."
#include "lifecycle.h"

#define DOMAIN "apps.example.com"

typedef exports_sampan_ingress_policy_list_op_t ops_t;

// The hosts that were set. Each has a pool of the same name.
static ingress_list_string_t hosts;

void exports_sampan_ingress_policy_watches(ingress_list_string_t *ret) {
    CLEAR(ret);
    *PUSH(ret) = copy(text("services"));
}

void exports_sampan_ingress_policy_tables(exports_sampan_ingress_policy_list_table_t *ret) {
    CLEAR(ret);
    *PUSH(ret) = SAMPAN_INGRESS_TYPES_TABLE_POOLS;
    *PUSH(ret) = SAMPAN_INGRESS_TYPES_TABLE_ROUTES;
}

bool exports_sampan_ingress_policy_start(sampan_network_types_identity_t *me, string_t *err) {
    sampan_network_types_identity_free(me);
    return true;
}

static sampan_ingress_types_op_t *push_op(ops_t *ops, uint8_t tag) {
    sampan_ingress_types_op_t *op = PUSH(ops);
    op->tag = tag;
    return op;
}

// The group stays empty: that is the one of the node's ports 80 and 443.
static sampan_ingress_types_route_key_t route_key(string_t name) {
    return (sampan_ingress_types_route_key_t){
        .host = {.tag = SAMPAN_INGRESS_TYPES_HOST_NAME_EXACT, .val.exact = copy(name)}, .id = copy(name)};
}

// Only an entry that was set may be removed.
static void remove_host(string_t name, ops_t *ops) {
    for (size_t i = 0; i < hosts.len; i++) {
        if (!equal(hosts.ptr[i], name)) continue;
        sampan_ingress_types_entry_key_t *key = &push_op(ops, SAMPAN_INGRESS_TYPES_OP_REMOVE)->val.remove;
        key->tag = SAMPAN_INGRESS_TYPES_ENTRY_KEY_ROUTE;
        key->val.route = route_key(name);
        key = &push_op(ops, SAMPAN_INGRESS_TYPES_OP_REMOVE)->val.remove;
        key->tag = SAMPAN_INGRESS_TYPES_ENTRY_KEY_POOL;
        key->val.pool = hosts.ptr[i];
        hosts.ptr[i] = hosts.ptr[--hosts.len];
        return;
    }
}

// Routes a host to the cluster IP of a Service with a port named `http`.
static void set_host(string_t name, string_t service, ops_t *ops) {
    string_t spec = json_get(service, "spec");
    string_t cluster_ip = json_inside(json_get(spec, "clusterIP"));
    string_t http = json_get(json_find(json_get(spec, "ports"), "name", "http"), "port");
    uint32_t address, port;
    if (!take_ipv4(&cluster_ip, &address) || !take_number(&http, &port)) return;
    *PUSH(&hosts) = copy(name);

    sampan_ingress_types_entry_t *entry = &push_op(ops, SAMPAN_INGRESS_TYPES_OP_SET)->val.set;
    entry->tag = SAMPAN_INGRESS_TYPES_ENTRY_POOL;
    entry->val.pool.name = copy(name);
    entry->val.pool.protocol = SAMPAN_INGRESS_TYPES_PROTOCOL_HTTP1;
    *PUSH(&entry->val.pool.backends) = (sampan_ingress_types_backend_t){
        .address = {.tag = SAMPAN_NETWORK_TYPES_ADDRESS_V4, .val.v4 = address}, .port = (uint16_t)port, .weight = 1};

    entry = &push_op(ops, SAMPAN_INGRESS_TYPES_OP_SET)->val.set;
    entry->tag = SAMPAN_INGRESS_TYPES_ENTRY_ROUTE;
    sampan_ingress_types_route_t *route = &entry->val.route;
    route->key = route_key(name);
    route->name = copy(name);
    route->path.tag = SAMPAN_INGRESS_TYPES_PATH_PREFIX;
    route->path.val.prefix = copy(text("/"));
    route->action.tag = SAMPAN_INGRESS_TYPES_ACTION_FORWARD;
    *PUSH(&route->action.val.forward.targets) =
        (sampan_ingress_types_target_t){.pool = {.is_some = true, .val = copy(name)}, .weight = 1};
}

bool exports_sampan_ingress_policy_plan(exports_sampan_ingress_policy_list_delta_t *deltas, ops_t *ret, string_t *err) {
    CLEAR(ret);
    for (size_t i = 0; i < deltas->len; i++) {
        sampan_network_types_delta_t *delta = &deltas->ptr[i];
        bool exists = delta->tag == SAMPAN_NETWORK_TYPES_DELTA_CHANGED;
        sampan_network_types_key_t *key = exists ? &delta->val.changed.key : &delta->val.gone;
        string_t name = JOIN(key->name, text("."), key->namespace_, text("." DOMAIN));
        remove_host(name, ret);
        if (exists) set_host(name, delta->val.changed.json, ret);
        free(name.ptr);
    }
    exports_sampan_ingress_policy_list_delta_free(deltas);
    return true;
}
