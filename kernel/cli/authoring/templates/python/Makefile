policy_name.wasm: $(wildcard *.py) wit/world.wit
	componentize-py --no-default-registries -d wit -w local:plugin/WORLD componentize --stub-wasi plugin -o $@

# The types of the contract, for editors and mypy.
bindings: wit/world.wit
	rm -rf $@
	componentize-py --no-default-registries -d wit -w local:plugin/WORLD bindings $@

check: bindings
	MYPYPATH=bindings mypy --strict --follow-imports=silent *.py

.PHONY: check
