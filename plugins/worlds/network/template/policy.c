// The decisions of the plugin `policy-name`.
#define SUMMARY "Direct IPv4 routes between all nodes."
#include "lifecycle.h"

typedef sampan_network_types_route_t route_t;
typedef exports_sampan_network_policy_list_op_t ops_t;

// The routes that were set.
static struct {
    route_t *ptr;
    size_t len;
} routes;
static string_t own_node;

void exports_sampan_network_policy_watches(network_list_string_t *ret) {
    CLEAR(ret);
    *PUSH(ret) = copy(text("nodes"));
}

void exports_sampan_network_policy_tables(exports_sampan_network_policy_list_table_t *ret) {
    CLEAR(ret);
    *PUSH(ret) = SAMPAN_NETWORK_TYPES_TABLE_ROUTES;
}

bool exports_sampan_network_policy_start(sampan_network_types_identity_t *me, string_t *err) {
    own_node = copy(me->node);
    sampan_network_types_identity_free(me);
    return true;
}

// Only an entry that was set may be removed.
static void remove_route(string_t node, ops_t *ops) {
    for (size_t i = 0; i < routes.len; i++) {
        if (!equal(routes.ptr[i].peer, node)) continue;
        sampan_network_types_op_t *op = PUSH(ops);
        op->tag = SAMPAN_NETWORK_TYPES_OP_REMOVE;
        op->val.remove.tag = SAMPAN_NETWORK_TYPES_ENTRY_KEY_ROUTE;
        op->val.remove.val.route = routes.ptr[i].range;
        free(routes.ptr[i].peer.ptr);
        routes.ptr[i] = routes.ptr[--routes.len];
        return;
    }
}

// Sets the route to the pods of a node, once that has a range and an address.
static void set_route(string_t node, string_t json, ops_t *ops) {
    string_t range = json_inside(json_get(json_get(json, "spec"), "podCIDR"));
    string_t internal = json_find(json_get(json_get(json, "status"), "addresses"), "type", "InternalIP");
    string_t address = json_inside(json_get(internal, "address"));
    route_t route;
    CLEAR(&route);
    route.range.address.tag = route.underlay.tag = SAMPAN_NETWORK_TYPES_ADDRESS_V4;
    uint32_t prefix;
    if (!take_ipv4(&range, &route.range.address.val.v4) || !take_number(&range, &prefix)) return;
    if (!take_ipv4(&address, &route.underlay.val.v4)) return;
    route.range.prefix = (uint8_t)prefix;
    route.peer = copy(node);
    *PUSH(&routes) = route;
    route.peer = copy(node);
    route.via = copy(node);
    sampan_network_types_op_t *op = PUSH(ops);
    op->tag = SAMPAN_NETWORK_TYPES_OP_SET;
    op->val.set.tag = SAMPAN_NETWORK_TYPES_ENTRY_ROUTE;
    op->val.set.val.route = route;
}

bool exports_sampan_network_policy_plan(exports_sampan_network_policy_list_delta_t *deltas, ops_t *ret, string_t *err) {
    CLEAR(ret);
    for (size_t i = 0; i < deltas->len; i++) {
        sampan_network_types_delta_t *delta = &deltas->ptr[i];
        bool exists = delta->tag == SAMPAN_NETWORK_TYPES_DELTA_CHANGED;
        string_t node = exists ? delta->val.changed.key.name : delta->val.gone.name;
        remove_route(node, ret);
        if (exists && !equal(node, own_node)) set_route(node, delta->val.changed.json, ret);
    }
    exports_sampan_network_policy_list_delta_free(deltas);
    return true;
}
