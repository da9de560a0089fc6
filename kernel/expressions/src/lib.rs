//! Kubernetes' dialect of the Common Expression Language (CEL), with limits on cost.
