//! Why no backend has answered a request.

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    #[error("the Service of this path has no ready endpoint, or none that the route may reach")]
    NoBackend,
    #[error("the name of this path's backend has no address")]
    Unresolved,
    #[error(
        "the name of this path's backend has an address that the proxy may not connect to, such as a loopback or link-local one"
    )]
    Forbidden,
    #[error(
        "the backend of this path is outside the cluster, which the NetworkConfiguration forbids with `ingressBackends: Cluster`"
    )]
    Outside,
    #[error(
        "the name of this path's backend leads to a pod, a Service or a node: name its Service, as in web.shop.svc"
    )]
    Inside,
    #[error("no endpoint of this path's Service accepts connections")]
    Unreached,
    #[error("the TLS handshake with the backend failed")]
    Handshake,
    #[error("the backend closed the connection before it responded")]
    Broken,
    #[error("the response of the backend is invalid: {0}")]
    Invalid(&'static str),
    #[error("the backend did not answer in time")]
    Late,
    #[error("the backend of this path leads back to the proxy")]
    Loop,
    #[error("the body of the request is incomplete")]
    Incomplete,
}
