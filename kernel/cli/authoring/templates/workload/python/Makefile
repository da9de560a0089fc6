# It is always built, since any file may be one that it imports.
policy_name.wasm:
	componentize-py -q --no-default-registries -d wit -w server componentize server -o $@

test:
	python3 -m unittest

# The types of WASI, for editors and mypy.
bindings: wit/world.wit
	rm -rf $@
	componentize-py --no-default-registries -d wit -w server bindings $@

.PHONY: policy_name.wasm test
