# Gatekeeper's kinds, and the namespace of its Config.
apiVersion: v1
kind: Namespace
metadata: {name: gatekeeper-system}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: constrainttemplates.templates.gatekeeper.sh}
spec:
  group: templates.gatekeeper.sh
  scope: Cluster
  names: {kind: ConstraintTemplate, plural: constrainttemplates}
  # The versions differ only in the default of legacySchema.
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Created, type: boolean, jsonPath: .status.created}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    schema:
      openAPIV3Schema:
        type: object
        properties:
          status: &any {type: object, x-kubernetes-preserve-unknown-fields: true}
          spec:
            type: object
            properties:
              crd:
                type: object
                properties:
                  spec:
                    type: object
                    properties:
                      names: &names
                        type: object
                        properties:
                          kind: {type: string, maxLength: 59, pattern: '^[A-Za-z]([-A-Za-z0-9]*[A-Za-z0-9])?$'}
                          shortNames: {type: array, items: {type: string}}
                      validation:
                        type: object
                        default: {}
                        properties: {openAPIV3Schema: *any, legacySchema: {type: boolean, default: false}}
              targets: &targets
                type: array
                items:
                  type: object
                  properties:
                    target: {type: string}
                    rego: {type: string}
                    libs: {type: array, items: {type: string}}
                    operations: {type: array, items: {type: string, enum: [CREATE, UPDATE, DELETE, CONNECT, "*"]}}
                    code:
                      type: array
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys: [engine]
                      items: {type: object, required: [engine, source], properties: {engine: {type: string}, source: *any}}
  - name: v1beta1
    served: true
    storage: false
    subresources: {status: {}}
    schema: &legacy
      openAPIV3Schema:
        type: object
        properties:
          status: *any
          spec:
            type: object
            properties:
              crd:
                type: object
                properties:
                  spec:
                    type: object
                    properties:
                      names: *names
                      validation:
                        type: object
                        default: {}
                        properties: {openAPIV3Schema: *any, legacySchema: {type: boolean, default: true}}
              targets: *targets
  - {name: v1alpha1, served: true, storage: false, subresources: {status: {}}, schema: *legacy}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: configs.config.gatekeeper.sh}
spec:
  group: config.gatekeeper.sh
  scope: Namespaced
  names: {kind: Config, plural: configs}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              match:
                type: array
                items:
                  type: object
                  properties:
                    excludedNamespaces: {type: array, items: {type: string, pattern: '^\*?[-a-z0-9]*\*?$'}}
                    processes: {type: array, items: {type: string, enum: [audit, webhook, mutation-webhook, sync, "*"]}}
              sync:
                type: object
                properties:
                  syncOnly:
                    type: array
                    items:
                      type: object
                      required: [version, kind]
                      properties: {group: {type: string}, version: {type: string}, kind: {type: string}}
              validation:
                type: object
                properties:
                  traces:
                    type: array
                    items: {type: object, x-kubernetes-preserve-unknown-fields: true}
                    x-kubernetes-validations: [{rule: size(self) == 0, message: traces are not supported}]
              readiness:
                type: object
                properties:
                  statsEnabled:
                    type: boolean
                    x-kubernetes-validations: [{rule: "!self", message: statistics of readiness are not supported}]
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: syncsets.syncset.gatekeeper.sh}
spec:
  group: syncset.gatekeeper.sh
  scope: Cluster
  names: {kind: SyncSet, plural: syncsets}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              gvks:
                type: array
                items:
                  type: object
                  required: [version, kind]
                  properties: {group: {type: string}, version: {type: string}, kind: {type: string}}
