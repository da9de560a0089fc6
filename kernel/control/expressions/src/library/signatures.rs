//! The names of all functions, with their numbers of arguments and the types of their results.
use crate::{CompileError, Type};

/// `.name/12` is called on a receiver, with one or two arguments; `name/1` is called without a receiver.
const RETURN_BOOL: &str = "!_/1 bool/1 .contains/1 .startsWith/1 .endsWith/1 matches/2 .matches/1 .hasValue/0 .isSorted/0 \
    sets.contains/2 sets.equivalent/2 sets.intersects/2 isURL/1 isQuantity/1 .isInteger/0 .isLessThan/1 .isGreaterThan/1 \
    isIP/1 isCIDR/1 ip.isCanonical/1 .isUnspecified/0 .isLoopback/0 .isLinkLocalMulticast/0 .isLinkLocalUnicast/0 \
    .isGlobalUnicast/0 .containsIP/1 .containsCIDR/1 isSemver/12 .allowed/0 .errored/0";
const RETURN_INT: &str = "int/1 size/1 .size/0 .indexOf/12 .lastIndexOf/12 .getFullYear/01 .getMonth/01 .getDate/01 \
    .getDayOfMonth/01 .getDayOfWeek/01 .getDayOfYear/01 .getHours/01 .getMinutes/01 .getSeconds/01 .getMilliseconds/01 \
    .asInteger/0 sign/1 .sign/0 .compareTo/1 .family/0 .prefixLength/0 .major/0 .minor/0 .patch/0";
const RETURN_STRING: &str = "string/1 .charAt/1 .lowerAscii/0 .upperAscii/0 .replace/23 .substring/12 .trim/0 .join/01 \
    .format/1 strings.quote/1 .find/1 .getScheme/0 .getHost/0 .getHostname/0 .getPort/0 .getEscapedPath/0 .reason/0 \
    .error/0 jsonpatch.escapeKey/1";
const RETURN_OTHERS: &str = "-_/1 dyn/1 type/1 uint/1 bytes/1 .split/12 .findAll/12 optional.of/1 optional.none/0 \
    optional.ofNonZeroValue/1 optional.unwrap/1 .unwrapOpt/0 .value/0 .first/0 .last/0 .sum/0 .min/0 .max/0 .slice/2 \
    .flatten/01 .distinct/0 .reverse/0 .sort/0 lists.range/1 url/1 .getQuery/0 quantity/1 .add/1 .sub/1 ip/1 .ip/0 cidr/1 \
    .masked/0 semver/12 .validate/1 format.named/1 format.dns1123Label/0 format.dns1123Subdomain/0 format.dns1035Label/0 \
    format.qualifiedName/0 format.dns1123LabelPrefix/0 format.dns1123SubdomainPrefix/0 format.dns1035LabelPrefix/0 \
    format.labelValue/0 format.uri/0 format.uuid/0 format.byte/0 format.date/0 format.datetime/0 .path/1 .group/1 \
    .serviceAccount/2 .resource/1 .subresource/1 .namespace/1 .name/1 .fieldSelector/1 .labelSelector/1 .check/1";

struct Signature {
    name: &'static str,
    has_receiver: bool,
    counts: &'static str,
    result: Type,
}

fn all() -> impl Iterator<Item = Signature> {
    let groups = [
        (RETURN_BOOL, Type::Bool),
        (RETURN_INT, Type::Int),
        (RETURN_STRING, Type::String),
        ("double/1 .asApproximateFloat/0", Type::Double),
        ("duration/1", Type::Duration),
        ("timestamp/1", Type::Timestamp),
        (RETURN_OTHERS, Type::Dyn),
    ];
    groups.into_iter().flat_map(|(words, result)| {
        let parts = words.split(' ').filter_map(|word| word.split_once('/'));
        parts.map(move |(name, counts)| Signature {
            name: name.trim_start_matches('.'),
            has_receiver: name.starts_with('.'),
            counts,
            result: result.clone(),
        })
    })
}

pub(crate) fn exists(name: &str) -> bool {
    all().any(|known| known.name == name)
}

/// Returns the name of a function, and the type of its result.
pub(crate) fn find(name: &str, has_receiver: bool, arguments: usize) -> Result<(&'static str, Type), CompileError> {
    let takes = |counts: &str| counts.bytes().any(|count| usize::from(count - b'0') == arguments);
    match all().find(|known| known.name == name && known.has_receiver == has_receiver && takes(known.counts)) {
        Some(known) => Ok((known.name, known.result)),
        None if exists(name) => Err(CompileError::NoOverload(name.to_owned())),
        None => Err(CompileError::Undeclared(name.to_owned())),
    }
}
