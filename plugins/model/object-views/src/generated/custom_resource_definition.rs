//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Adds a kind to the cluster. Its name is PLURAL.GROUP.
    CustomResourceDefinition {
        /// The group and version of the kind: apiextensions.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind: CustomResourceDefinition.
        KIND kind: &'a str = "kind";
        /// The name, labels and annotations.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The names, versions and schemas of the kind.
        SPEC spec: CustomResourceDefinitionSpec<'a> = "spec";
        /// The names and versions that are in use; the server sets it.
        STATUS status: CustomResourceDefinitionStatus<'a> = "status";
    }
}

view! {
    /// The names, versions and schemas of a custom kind.
    CustomResourceDefinitionSpec {
        /// The conversion of objects between versions.
        CONVERSION conversion: CustomResourceConversion<'a> = "conversion";
        /// The API group, a domain such as example.com.
        GROUP group: &'a str = "group";
        /// The names of the kind.
        NAMES names: CustomResourceDefinitionNames<'a> = "names";
        /// Keeps the fields that the schema lacks.
        PRESERVE_UNKNOWN_FIELDS preserve_unknown_fields: bool = "preserveUnknownFields";
        /// Namespaced or Cluster.
        SCOPE scope: &'a str = "scope";
        /// The versions, one of which is the storage version.
        VERSIONS versions: List<'a, CustomResourceDefinitionVersion<'a>> = "versions";
    }
}

view! {
    /// The names of a custom kind.
    CustomResourceDefinitionNames {
        /// Groups of kinds that it belongs to, such as all.
        CATEGORIES categories: List<'a, &'a str> = "categories";
        /// The kind in manifests, such as Widget.
        KIND kind: &'a str = "kind";
        /// The kind of a list; by default the kind with List appended.
        LIST_KIND list_kind: &'a str = "listKind";
        /// The resource, in lower case, such as widgets.
        PLURAL plural: &'a str = "plural";
        /// Abbreviations for the command line.
        SHORT_NAMES short_names: List<'a, &'a str> = "shortNames";
        /// The singular of the resource; by default the kind in lower case.
        SINGULAR singular: &'a str = "singular";
    }
}

builder! {
    CustomResourceDefinitionNamesBuilder of CustomResourceDefinitionNames {
        categories: [String] = "categories";
        kind: String = "kind";
        list_kind: String = "listKind";
        plural: String = "plural";
        short_names: [String] = "shortNames";
        singular: String = "singular";
    }
}

view! {
    /// A version of a custom kind.
    CustomResourceDefinitionVersion {
        /// The columns that get prints after the name; by default the age.
        ADDITIONAL_PRINTER_COLUMNS additional_printer_columns: List<'a, CustomResourceColumnDefinition<'a>> = "additionalPrinterColumns";
        /// Adds a warning to the answers to writes in this version.
        DEPRECATED deprecated: bool = "deprecated";
        /// The text of that warning.
        DEPRECATION_WARNING deprecation_warning: Option<&'a str> = "deprecationWarning";
        /// The version, such as v1.
        NAME name: &'a str = "name";
        /// The schema that objects are pruned, defaulted and validated by.
        SCHEMA schema: CustomResourceValidation<'a> = "schema";
        /// The fields that field selectors can name, at most 8.
        SELECTABLE_FIELDS selectable_fields: List<'a, SelectableField<'a>> = "selectableFields";
        /// Lets clients read and write objects in this version.
        SERVED served: bool = "served";
        /// Makes this the version in which objects are stored.
        STORAGE storage: bool = "storage";
        /// The subresources status and scale.
        SUBRESOURCES subresources: CustomResourceSubresources<'a> = "subresources";
    }
}

view! {
    /// The schema of a version.
    CustomResourceValidation {
        /// A structural schema in the format of OpenAPI 3.0, with the extensions x-kubernetes-*.
        OPEN_API_V3_SCHEMA open_api_v3_schema: &'a Value = "openAPIV3Schema";
    }
}

view! {
    /// A column of the table that get prints.
    CustomResourceColumnDefinition {
        /// The meaning of the column.
        DESCRIPTION description: &'a str = "description";
        /// A refinement of the type, such as int32 or date-time.
        FORMAT format: &'a str = "format";
        /// The path of the value, such as .spec.replicas.
        JSON_PATH json_path: &'a str = "jsonPath";
        /// The heading.
        NAME name: &'a str = "name";
        /// Above 0, the column is only printed with -o wide.
        PRIORITY priority: i64 = "priority";
        /// integer, number, string, boolean, or date, which is printed as an age.
        TYPE type_: &'a str = "type";
    }
}

view! {
    /// A field that field selectors can name.
    SelectableField {
        /// The path of a string, integer or boolean, such as .spec.color.
        JSON_PATH json_path: &'a str = "jsonPath";
    }
}

view! {
    /// The subresources of a version.
    CustomResourceSubresources {
        /// Lets clients read and set the number of replicas as a Scale.
        SCALE scale: CustomResourceSubresourceScale<'a> = "scale";
        /// Separates writes of the status from writes of the other fields.
        STATUS status: CustomResourceSubresourceStatus<'a> = "status";
    }
}

view! {
    /// The subresource status, which has no settings.
    CustomResourceSubresourceStatus {
    }
}

view! {
    /// The fields behind the subresource scale.
    CustomResourceSubresourceScale {
        /// The path of the pods' label selector as a string, under .spec or .status.
        LABEL_SELECTOR_PATH label_selector_path: Option<&'a str> = "labelSelectorPath";
        /// The path of the desired number of replicas, under .spec.
        SPEC_REPLICAS_PATH spec_replicas_path: &'a str = "specReplicasPath";
        /// The path of the observed number of replicas, under .status.
        STATUS_REPLICAS_PATH status_replicas_path: &'a str = "statusReplicasPath";
    }
}

view! {
    /// The conversion of objects between versions.
    CustomResourceConversion {
        /// None, which only changes apiVersion; Webhook; or Plugin, which calls the conversion plugin whose slot is the name of the definition.
        STRATEGY strategy: &'a str = "strategy" or "None";
        /// The webhook of the strategy Webhook.
        WEBHOOK webhook: WebhookConversion<'a> = "webhook";
    }
}

view! {
    /// A webhook that converts objects.
    WebhookConversion {
        /// The address and the certificate authority of the webhook.
        CLIENT_CONFIG client_config: ConversionClientConfig<'a> = "clientConfig";
        /// The versions of ConversionReview that it understands: v1 or v1beta1.
        CONVERSION_REVIEW_VERSIONS conversion_review_versions: List<'a, &'a str> = "conversionReviewVersions";
    }
}

view! {
    /// The address of a conversion webhook: a URL or a Service.
    ConversionClientConfig {
        /// The authorities of the webhook's certificate, in PEM; by default those of the system.
        CA_BUNDLE ca_bundle: &'a str = "caBundle";
        /// The Service of the webhook.
        SERVICE service: ConversionServiceReference<'a> = "service";
        /// The URL of the webhook, which begins with https://.
        URL url: Option<&'a str> = "url";
    }
}

view! {
    /// The Service of a conversion webhook.
    ConversionServiceReference {
        /// The Service's name.
        NAME name: &'a str = "name";
        /// The Service's namespace.
        NAMESPACE namespace: &'a str = "namespace";
        /// The path of the request.
        PATH path: Option<&'a str> = "path";
        /// The Service's port.
        PORT port: i64 = "port" or 443;
    }
}

view! {
    /// The names and versions of a custom kind that are in use.
    CustomResourceDefinitionStatus {
        /// The names that are served; one that another definition has is missing.
        ACCEPTED_NAMES accepted_names: CustomResourceDefinitionNames<'a> = "acceptedNames";
        /// NamesAccepted, Established and Terminating.
        CONDITIONS conditions: List<'a, CustomResourceDefinitionCondition<'a>> = "conditions";
        /// The generation of the definition that the status was determined for.
        OBSERVED_GENERATION observed_generation: i64 = "observedGeneration";
        /// All versions that objects may be stored in; remove one after you have rewritten its objects.
        STORED_VERSIONS stored_versions: List<'a, &'a str> = "storedVersions";
    }
}

builder! {
    CustomResourceDefinitionStatusBuilder of CustomResourceDefinitionStatus {
        accepted_names: CustomResourceDefinitionNamesBuilder = "acceptedNames";
        conditions: [CustomResourceDefinitionConditionBuilder] = "conditions";
        observed_generation: i64 = "observedGeneration";
        stored_versions: [String] = "storedVersions";
    }
}

view! {
    /// One aspect of a definition's state.
    CustomResourceDefinitionCondition {
        /// The time of the last change of the status.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// The cause of this status, for people to read.
        MESSAGE message: &'a str = "message";
        /// The generation of the definition that the condition was determined for.
        OBSERVED_GENERATION observed_generation: i64 = "observedGeneration";
        /// The cause of this status, as one word for programs.
        REASON reason: &'a str = "reason";
        /// True, False or Unknown.
        STATUS status: &'a str = "status";
        /// The name of the aspect.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    CustomResourceDefinitionConditionBuilder of CustomResourceDefinitionCondition {
        last_transition_time: String = "lastTransitionTime";
        message: String = "message";
        observed_generation: i64 = "observedGeneration";
        reason: String = "reason";
        status: String = "status";
        type_: String = "type";
    }
}
