"""Generates values, and the operands of built-in functions from the types that OPA declares for them."""

import json
import re
from random import Random
from typing import Any

Type = dict[str, Any]

# A string has one part of each list. The key is a pattern for the function and the name of its operand.
STRINGS = {
    r"regex.*pattern": [["", "^", "(?i)"], ["a", "(a|b)", "[a-c]", r"\w", ".", "(", r"\d", "[^a]", "{"]]
    + [["", "*", "+?", "{1,2}"], ["", "b", "$", "(b)?", r"\b", r"\."]],
    r"regex.template_match template": [["", "a"], ["{.*}", "{[a-c]+}", "{", "."], ["", "b"]],
    r"regex.template_match delimiter_start": [["{", "{", "{{"]],
    r"regex.template_match delimiter_end": [["}"]],
    r"regex.replace value": [["", "x"], ["", "$1", "${1}", "$0", "$$", "$"], ["", "y"]],
    r"glob.* pattern": [["", "a", "*", "?"], ["", ".", "**", "[a-c]", "[!a]", "{a,b}", r"\."], ["", "b", "*"]],
    r"glob.match delimiters": [[".", "/", "b"]],
    # OPA would expand a large range for hours.
    r"net.cidr_expand": [["10.0.0.5/30", "10.0.0.0/32", "10.0.0.0", "fd00::1/126"]],
    r"net\.": [["10.0.0.0", "10.0.0.5", "10.0.0.16", "192.168.1.7", "fd00::1", "10.0.0"], ["", "/28", "/30", "/126"]],
    r"semver": [["", "", "v"], ["1", "0", "01"], [".2.3", ".10.0", ".2"], ["", "-rc.1", "-rc.a", "-1", "+b", "-"]],
    r"units|to_number": [["", "", "-", "+"], ["1", "25", "0.5", ".5", "1e3", "010", "1_0", ""]]
    + [["", "", "", "m", "M", "Ki", "GiB", "kb", " G", "x"]],
    r"time.parse_duration": [["", "-"], ["1", "0", "1.5", ""], ["h", "ms", "d", ""], ["", "30m", "2s"]],
    r"time.parse_ns layout": [["2006-01-02", "RFC3339", "2006-01-02T15:04:05Z07:00"]],
    r"time.parse": [["2024", "1969"], ["-02-29", "-12-31"], ["T23:59:59", "T01:02:03.5", ""], ["Z", "+05:30", ""]],
    r"time\.": [["", "UTC", "Europe/Berlin", "America/New_York", "RFC822"]],
    r"(json|yaml)\.(unmarshal|is_valid)": [["", " "], ['{"a": [1, null]}', "[1,", "true", '"a"', "a: b", "- no", "07"]],
    r"json\.(filter|remove|patch)": [["", "/"], ["a", "b", "0", "1"], ["", "", "/a", "/0", "/-", "/"]],
    r"base64.*(decode|is_valid)": [["", "YWJj"], ["", "YQ==", "YQ", "YWI=", "Pz8_", "Pz8/", "YR==", "!"], ["", "\n"]],
    r"hex.decode": [["", "61"], ["", "4A", "6", "zz"]],
    r"urlquery.decode": [["", "a=", "a=1&"], ["a", "%20", "+", "%z", ";"], ["", "=b"]],
    r"sprintf format": [["", "a "], ["%v", "%s", "%d", "%q", "%5v", "%-4d", "%.2f", "%x", "%%"], ["", " %v"]],
    r"": [["", "a", "a", "b", " ", "é", "A"], ["", "", "", "b", ".", "/", "ß", "1"], ["", "", "a"]],
}
NUMBERS = [0, 1, 1, 2, 2, 3, -1, -7, 10, 16, 1000, 0.5, -2.5, 0.1, 2.01]
KEYS = ["a", "b", "c"]
ANY: Type = {"type": "any"}
KINDS = ["null", "boolean", "number", "number", "string", "string", "array", "object", "set"]


def document(random: Random, depth: int) -> object:
    """Returns a value of JSON, with few enough keys and scalars that paths and comparisons often hold."""
    if depth == 0:
        return random.choice([0, 1, 2, "a", "b", True, False, None])
    members = [document(random, random.randrange(depth)) for _ in range(random.randint(1, 3))]
    return members if random.random() < 0.5 else dict(zip(KEYS, members, strict=False))


def collection(kind: str, members: list[str]) -> str:
    text = ", ".join(members)
    return f"[{text}]" if kind == "array" else "set()" if kind == "set" and not members else f"{{{text}}}"


def literal(random: Random, wanted: Type, place: str = "", depth: int = 2) -> str:
    """Returns a constant of a type. `place` names the function and the operand."""
    kind = wanted["type"]
    if kind == "any":
        kinds = [{"type": kind} for kind in (KINDS if depth > 0 else KINDS[:-3])]
        return literal(random, random.choice(wanted.get("of", kinds)), place, depth)
    if kind == "string":
        parts = next(parts for pattern, parts in STRINGS.items() if re.match(pattern, place))
        return json.dumps("".join(map(random.choice, parts)), ensure_ascii=False)
    if kind in ("null", "boolean", "number"):
        numbers = [*NUMBERS, 1_720_000_000_000_000_000] if place.startswith("time") else NUMBERS
        return json.dumps({"null": None, "boolean": random.random() < 0.5, "number": random.choice(numbers)}[kind])

    def member(of: Type) -> str:
        return literal(random, of, place, depth - 1)

    fixed, size = wanted.get("static", []), random.randrange(4)
    if kind == "object" and place == "json.patch patches":
        operation = random.choice(["add", "remove", "replace", "move", "copy", "test"])
        path, source = (member({"type": "string"}) for _ in range(2))
        return f'{{"op": "{operation}", "path": {path}, "from": {source}, "value": {member(ANY)}}}'
    if kind == "object":
        fields = {field["key"]: field["value"] for field in fixed if random.random() < 0.5}
        others = dict.fromkeys(random.sample(KEYS, size), wanted.get("dynamic", {}).get("value", ANY))
        return collection(kind, [f"{json.dumps(key)}: {member(of)}" for key, of in (fields or others).items()])
    return collection(kind, [member(of) for of in fixed or [wanted.get("dynamic") or wanted.get("of", ANY)] * size])


def call(random: Random, function: dict[str, Any]) -> str:
    """Returns a call of a built-in function. About one operand in ten may have a wrong type."""
    operands = []
    for operand in function["decl"].get("args", []):
        place = f"{function['name']} {operand.get('name')}"
        is_right = random.random() < 0.9
        operands.append(literal(random, operand, place) if is_right else untyped(literal(random, ANY, place)))
    return f"{function['name']}({', '.join(operands)})"


def untyped(term: str) -> str:
    """Hides the type of a term. OPA refuses a module in which it can see that a type is wrong."""
    return f"object.get({{}}, 0, {term})"
