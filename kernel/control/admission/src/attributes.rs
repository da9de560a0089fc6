//! An AdmissionRequest without its objects. These types are written as text in a fraction of the time that a JSON value takes.
use serde::Serialize;
use serde_json::Value;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Attributes<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uid: Option<&'a str>,
    pub kind: Kind<'a>,
    pub resource: Resource<'a>,
    pub sub_resource: &'a str,
    pub request_kind: Kind<'a>,
    pub request_resource: Resource<'a>,
    pub request_sub_resource: &'a str,
    pub name: &'a str,
    pub namespace: &'a str,
    pub operation: &'a str,
    pub user_info: Value,
    pub dry_run: bool,
    pub options: Value,
}

#[derive(Clone, Copy, Serialize)]
pub struct Kind<'a> {
    pub group: &'a str,
    pub version: &'a str,
    pub kind: &'a str,
}

#[derive(Clone, Serialize)]
pub struct Resource<'a> {
    pub group: &'a str,
    pub version: String,
    pub resource: &'a str,
}
