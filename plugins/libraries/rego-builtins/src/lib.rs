//! Built-in functions of Rego that need no clock, network or randomness. The adapter gives them to policies that OPA has compiled,
//! and the Gatekeeper plugin to templates, so that both have the results of OPA.
//!
//! As in OPA, a function is undefined for wrong arguments. Where OPA has a result that this library cannot compute, the function
//! fails, because an undefined result would skip the rule that denies.
mod calendar;
mod collections;
mod failure;
mod go_regex;
mod json;
mod net;
mod patterns;
mod sprintf;
mod strings;
mod term;
mod time;
mod time_layout;
mod units;
mod yaml;

pub use term::Term;

/// `None` is Rego's undefined. [`Builtin::call`] checks the number of arguments.
type Function = fn(&[Term]) -> Option<Term>;

const FUNCTIONS: &[(&str, usize, Function)] = &[
    ("base64url.encode_no_pad", 1, strings::base64url_without_padding),
    ("glob.match", 3, patterns::glob_match),
    ("glob.quote_meta", 1, patterns::quote_glob),
    ("graph.reachable_paths", 2, collections::reachable_paths),
    ("hex.decode", 1, strings::from_hex),
    ("hex.encode", 1, strings::to_hex),
    ("indexof_n", 2, strings::indexes),
    ("internal.template_string", 1, strings::interpolate),
    ("json.marshal", 1, json::marshal),
    ("json.marshal_with_options", 2, json::marshal_with_options),
    ("json.patch", 2, json::patch),
    ("net.cidr_contains", 2, net::contains),
    ("net.cidr_contains_matches", 2, net::contains_matches),
    ("net.cidr_expand", 1, net::expand),
    ("net.cidr_intersects", 2, net::intersects),
    ("net.cidr_is_valid", 1, net::is_valid),
    ("net.cidr_merge", 1, net::merge),
    ("net.cidr_overlap", 2, net::contains),
    ("numbers.range_step", 3, collections::range_step),
    ("object.subset", 2, collections::subset),
    ("re_match", 2, patterns::is_match),
    ("regex.find_all_string_submatch_n", 3, patterns::find_groups),
    ("regex.find_n", 3, patterns::find),
    ("regex.is_valid", 1, patterns::is_valid),
    ("regex.match", 2, patterns::is_match),
    ("regex.replace", 3, patterns::replace),
    ("regex.split", 2, patterns::split),
    ("regex.template_match", 4, patterns::template_match),
    ("semver.compare", 2, strings::compare_versions),
    ("semver.is_valid", 1, strings::is_version),
    ("sprintf", 2, strings::format),
    ("strings.any_prefix_match", 2, strings::any_prefix),
    ("strings.any_suffix_match", 2, strings::any_suffix),
    ("strings.count", 2, strings::count),
    ("time.add_date", 4, time::add_date),
    ("time.clock", 1, time::clock),
    ("time.date", 1, time::date),
    ("time.diff", 2, time::diff),
    ("time.format", 1, time::format),
    ("time.parse_duration_ns", 1, time::parse_duration),
    ("time.parse_ns", 2, time::parse),
    ("time.parse_rfc3339_ns", 1, time::parse_rfc3339),
    ("time.weekday", 1, time::weekday),
    ("units.parse", 1, units::parse),
    ("units.parse_bytes", 1, units::parse_bytes),
    ("urlquery.decode", 1, strings::from_query),
    ("urlquery.decode_object", 1, strings::object_from_query),
    ("urlquery.encode", 1, strings::to_query),
    ("urlquery.encode_object", 1, strings::object_to_query),
    ("yaml.is_valid", 1, yaml::is_valid),
    ("yaml.unmarshal", 1, yaml::unmarshal),
];

/// The names and the numbers of arguments. A component that only compiles Rego reads these, and so links none of the functions.
static SIGNATURES: [(&str, usize); FUNCTIONS.len()] = {
    let mut all = [("", 0); FUNCTIONS.len()];
    let mut row = 0;
    while row < all.len() {
        all[row] = (FUNCTIONS[row].0, FUNCTIONS[row].1);
        row += 1;
    }
    all
};

#[derive(Clone, Copy)]
pub struct Builtin {
    pub name: &'static str,
    /// The number of arguments, without the result.
    pub arity: usize,
    row: usize,
}

impl Builtin {
    pub fn named(name: &str) -> Option<Self> {
        let row = SIGNATURES.iter().position(|row| row.0 == name)?;
        let (name, arity) = SIGNATURES[row];
        Some(Builtin { name, arity, row })
    }

    /// Returns `None` if the result is undefined. An error must fail the review.
    pub fn call(&self, arguments: &[Term]) -> Result<Option<Term>, String> {
        if arguments.len() != self.arity {
            return Err(format!("{} takes {} arguments", self.name, self.arity));
        }
        let result = FUNCTIONS[self.row].2(arguments);
        failure::take().map_or(Ok(result), |why| Err(format!("{}: {why}", self.name)))
    }
}
