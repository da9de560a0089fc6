// The exports that all plugins have. `policy.c` defines `SUMMARY` before it includes this file.
#pragma once
#include "plugin.h"

void exports_sampan_lifecycle_lifecycle_describe(exports_sampan_lifecycle_lifecycle_description_t *ret) {
    ret->name = copy(text("policy-name"));
    ret->version = copy(text("0.1.0"));
    ret->summary = copy(text(SUMMARY));
}

// Receives the `config` of the Plugin object, before any other call.
bool exports_sampan_lifecycle_lifecycle_configure(string_t *config, string_t *err) {
    bool is_empty = equal(*config, text("{}"));
    WORLD_string_free(config);
    return is_empty || refuse(err, "the plugin has no configuration");
}
