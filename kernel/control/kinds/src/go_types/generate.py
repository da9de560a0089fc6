#!/usr/bin/env python3
"""Prints messages.txt from Kubernetes' definitions. README.md says how to run it and describes the format.

The .proto files have the numbers and types of fields. Only the Go structs have the JSON names and the pointers.
"""
import re
import sys
from pathlib import Path

META = "k8s.io.apimachinery.pkg.apis.meta.v1"
# The decoder knows these messages, whose JSON is not an object of their fields.
BUILT_IN = {
    "k8s.io.apimachinery.pkg.api.resource.Quantity": "Quantity",
    "k8s.io.apimachinery.pkg.util.intstr.IntOrString": "IntOrString",
    "k8s.io.apimachinery.pkg.runtime.RawExtension": "json",
    "k8s.io.apiextensions_apiserver.pkg.apis.apiextensions.v1.JSON": "json",
    META + ".FieldsV1": "json",
    META + ".Time": "Time",
    META + ".MicroTime": "MicroTime",
}
SCALARS = {"bool", "int32", "int64", "double", "string", "bytes"}
# These groups have no resources: their kinds are only sent by servers.
NOT_SERVED = {"admission", "apidiscovery"}

PROTO_FIELD = re.compile(r"^\s*(?:(optional|repeated) (\S+)|map<string, (\S+)>) (\w+) = (\d+);", re.M)
GO_FIELD = re.compile(r"^\t([\w.]+)\s+(\S*?)\s*`(.*)`", re.M)


class Package:
    def __init__(self, folder):
        proto = re.sub(r"//.*", "", (folder / "generated.proto").read_text())
        files = [file for file in sorted(folder.glob("*.go")) if not re.search("generated|_test", file.name)]
        go = "\n".join(file.read_text() for file in files)
        self.name = re.search(r"^package (\S+);", proto, re.M)[1]
        group = re.search(r'GroupName = "(.*)"', go)[1]
        self.api_version = f"{group}/{folder.name}".lstrip("/")
        self.messages = dict(re.findall(r"^message (\w+) \{(.*?)^\}", proto, re.M | re.S))
        self.structs = dict(re.findall(r"^type (\w+) struct \{$(.*?)^\}", go, re.M | re.S))
        self.lists = set(re.findall(r"^type (\w+) \[\]", go, re.M))
        self.with_own_json = set(re.findall(r"^func \(\w+ (\w+)\) MarshalJSON", go, re.M))

    def kinds(self):
        has_type = (name for name in self.messages if "TypeMeta " in self.structs.get(name, ""))
        return [name for name in has_type if not name.endswith(("List", "Options"))]

    def is_union(self, name):
        return name in self.with_own_json or name in self.lists

    def go_field(self, message, name, number):
        """Returns the JSON name, the mark of a field whose zero is kept, and the patch strategy."""
        if self.is_union(message):
            return name, "pointer", ""
        for go_name, go_type, text in GO_FIELD.findall(self.structs[message]):
            tags = dict(re.findall(r'(\w+):"([^"]*)"', text))
            if tags.get("protobuf", ",").split(",")[1:2] == [number] or (
                "protobuf" not in tags and go_name.lower() == name.lower()
            ):
                json_name, *options = tags["json"].split(",")
                omitted = "omitempty" in options or "omitzero" in options
                mark = "pointer" if go_type.startswith("*") else "" if omitted else "zero"
                return json_name or "-", mark, tags.get("patchStrategy", "")
        sys.exit(f"{self.name}.{message} has no Go field with the number {number}")


def describe(packages, package, message, wanted):
    """Returns the lines of a message, and adds the messages that it refers to to `wanted`."""
    lines = [message + (" union" if package.is_union(message) else "")]
    fields = PROTO_FIELD.findall(package.messages[message])
    for label, single, mapped, name, number in sorted(fields, key=lambda field: int(field[4])):
        of = single or mapped
        full = of[1:] if of.startswith(".") else f"{package.name}.{of}"
        is_message = of not in SCALARS and full not in BUILT_IN
        if is_message:
            home, of = full.rsplit(".", 1)
            wanted.append((home, of))
            of = of if home == package.name else f"{packages[home].api_version}.{of}"
        of = BUILT_IN.get(full, of)
        json_name, mark, strategy = package.go_field(message, name, number)
        words = [number, json_name, {"optional": of, "repeated": f"[{of}]", "": f"{{{of}}}"}[label]]
        words += [mark] * (label == "optional" and (mark == "pointer" or (mark == "zero" and not is_message)))
        words += ["retainKeys"] * ("retainKeys" in strategy)
        lines.append(" " + " ".join(words))
    return lines


def main(root):
    served = [folder for folder in root.glob("api/*/v[0-9]") if folder.parent.name not in NOT_SERVED]
    served += [root / "apiextensions-apiserver/pkg/apis/apiextensions/v1"]
    served += [root / "kube-aggregator/pkg/apis/apiregistration/v1"]
    # Stable kinds have a few fields whose types are in other versions.
    others = [file.parent for file in root.glob("api/*/v*[ab]*/generated.proto")]
    others += [root / "apimachinery/pkg/apis/meta/v1"]
    served = [Package(folder) for folder in served]
    packages = {package.name: package for package in served + [Package(folder) for folder in others]}
    wanted = [(package.name, kind) for package in served for kind in package.kinds()] + [(META, "DeleteOptions")]
    found = {}
    while wanted:
        home, message = wanted.pop()
        if message not in found.setdefault(home, {}):
            found[home][message] = describe(packages, packages[home], message, wanted)
    for home, messages in sorted(found.items()):
        prefix = "io.k8s" + home.removeprefix("k8s.io").replace("_", "-")
        print("package", packages[home].api_version, prefix)
        for _, lines in sorted(messages.items()):
            print("\n".join(lines))


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: generate.py KUBERNETES/staging/src/k8s.io > messages.txt")
    main(Path(sys.argv[1]))
