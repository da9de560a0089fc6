// The decisions of the plugin `policy-name`.
#define SUMMARY "The lowest address that is free."
#include "lifecycle.h"

// By offset in the range: the uid of the pod that has the address. It is empty for a free address.
static string_t *uids;
static uint32_t base, size;

static void hold(uint32_t address, string_t uid) {
    if (address - base >= size) return;
    free(uids[address - base].ptr);
    uids[address - base] = copy(uid);
}

bool exports_sampan_ipam_policy_start(sampan_ipam_types_identity_t *me, string_t *err) {
    base = me->base;
    size = 1u << (32 - me->prefix);
    uids = calloc(size, sizeof *uids);
    if (!uids) fail(text("out of memory"));
    for (size_t i = 0; i < me->reserved.len; i++) hold(me->reserved.ptr[i], text("reserved"));
    sampan_ipam_types_identity_free(me);
    return true;
}

void exports_sampan_ipam_policy_keep(exports_sampan_ipam_policy_list_holder_t *holders) {
    for (size_t i = 0; i < holders->len; i++) hold(holders->ptr[i].address, holders->ptr[i].pod.uid);
    exports_sampan_ipam_policy_list_holder_free(holders);
}

bool exports_sampan_ipam_policy_claim(sampan_ipam_types_pod_t *pod, uint32_t *ret, string_t *err) {
    uint32_t offset = 0;
    while (offset < size && uids[offset].len) offset++;
    *ret = base + offset;
    hold(*ret, pod->uid);
    sampan_ipam_types_pod_free(pod);
    return offset < size || refuse(err, "no address is free");
}

void exports_sampan_ipam_policy_release(string_t *uid) {
    for (uint32_t offset = 0; offset < size; offset++)
        if (equal(uids[offset], *uid)) hold(base + offset, text(""));
    ipam_string_free(uid);
}
