// The decisions of the plugin `policy-name`.
#define SUMMARY "Converts spec.size of v1 to spec.replicas of v2."
#include "lifecycle.h"

// Replaces a part of a text that was allocated.
static void replace(string_t *all, string_t part, string_t with) {
    size_t start = (size_t)(part.ptr - all->ptr);
    string_t before = {all->ptr, start};
    *all = JOIN(before, with, after(*all, start + part.len));
    free(before.ptr);
}

// A conversion there and back must lose nothing.
bool exports_sampan_conversion_policy_convert(string_t *object, string_t *api_version, string_t *ret, string_t *err) {
    bool to_v2 = api_version->len > 3 && equal(after(*api_version, api_version->len - 3), text("/v2"));
    *ret = *object;
    string_t value, key = json_member(json_get(*ret, "spec"), to_v2 ? "size" : "replicas", &value);
    if (key.len) replace(ret, json_inside(key), text(to_v2 ? "replicas" : "size"));
    replace(ret, json_inside(json_get(*ret, "apiVersion")), *api_version);
    conversion_string_free(api_version);
    return true;
}
