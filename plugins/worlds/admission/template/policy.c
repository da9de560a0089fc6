// The decisions of the plugin `policy-name`.
#define SUMMARY "Deployments have a team."
#include "lifecycle.h"

typedef sampan_admission_0_1_0_types_request_t request_t;

void exports_sampan_admission_0_1_0_policy_rules(exports_sampan_admission_0_1_0_policy_list_rule_t *ret) {
    CLEAR(ret);
    sampan_admission_0_1_0_types_rule_t *rule = PUSH(ret);
    *PUSH(&rule->operations) = SAMPAN_ADMISSION_0_1_0_TYPES_OPERATION_CREATE;
    *PUSH(&rule->resources) = copy(text("deployments.apps"));
}

// Is called for rules with `mutates`. Returns the whole object as JSON, or nothing to leave it.
bool exports_sampan_admission_0_1_0_policy_mutate(request_t *request, admission_option_string_t *ret, string_t *err) {
    CLEAR(ret);
    sampan_admission_0_1_0_types_request_free(request);
    return true;
}

void exports_sampan_admission_0_1_0_policy_validate(request_t *request, sampan_admission_0_1_0_types_verdict_t *ret) {
    CLEAR(ret);
    string_t object = request->object.is_some ? request->object.val : text("");
    if (json_get(json_get(json_get(object, "metadata"), "labels"), "team").len == 0) {
        string_t line = JOIN(request->name, text(" has no team"));
        log_info(line);
        free(line.ptr);
        ret->denial.is_some = true;
        ret->denial.val = copy(text("add the label team to the Deployment"));
    }
    sampan_admission_0_1_0_types_request_free(request);
}
