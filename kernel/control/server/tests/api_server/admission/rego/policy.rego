# A rule for each convention of results.
package policy

name := input.request.name

deny contains sprintf("%s is one of %v", [name, {word | some word in data.reserved}]) if name in data.reserved

deny contains builtins if name == "builtins"

warn contains sprintf("longer than %d", [input.parameters.limit]) if count(input.request.object.data.key) > data.limit

violation contains {"msg": sprintf("%s has this value", [other])} if {
	data.inventory.namespace[input.review.namespace].v1.ConfigMap[other].data.key == input.review.object.data.key
	data.kubernetes.configmaps[input.review.namespace][other]
}

allow if name != "undefined"

main := {"response": {"allowed": name != "review", "status": {"message": concat(" ", ["by", input.kind])}}}

now := time.now_ns()

# The test compares this with the result of `opa eval`.
builtins := sprintf("%v", [[
	[sprintf(format, [value]) | some format in data.formats; some value in data.values],
	sprintf("%q %x %X %+d", ["a", "hi", 255, 3]),
	[set(), {10, 9, "a", [1]}, {1: 2}],
	[units.parse_bytes(text) | some text in data.quantities],
	[sprintf("%v", [units.parse(text)]) | some text in data.quantities],
	[semver.is_valid(text) | some text in data.versions],
	[semver.compare(text, "1.2.3") | some text in data.versions],
	[regex.split(pattern, text) | some pattern in ["", "a*", ","]; some text in ["", ",baa,", "ba"]],
	[regex.find_n(`\d+`, "1h20m5s", limit) | some limit in [-1, 2]],
	regex.replace("a-b", `(\w)-(\w)`, "$2-$1"),
	[strings.any_prefix_match(data.reserved, "ro"), strings.any_suffix_match("root", {"ro"}), strings.count("root", "o")],
	[sprintf("%s %v", [units.parse("10Ei"), 2e308]), [text | text := regex.replace("a", data.invalid, "")]],
	json.patch({"a": {"b"}, "c": [1]}, [{"op": "add", "path": "/a/d", "value": "d"}, {"op": "move", "from": "/c/0", "path": "/e"}]),
	yaml.unmarshal("a: &a [yes, 010, \"\\a\"]\nb: *a"),
	[time.parse_rfc3339_ns("2024-02-29T12:00:00.5+01:00"), time.parse_duration_ns("1h30m"), time.date(0)],
	[net.cidr_merge(["10.0.0.0/25", "10.0.0.128/25"]), net.cidr_merge([]), regex.find_n(`\b\w[\W-]{`, "a-{ bc-{", -1)],
]])
