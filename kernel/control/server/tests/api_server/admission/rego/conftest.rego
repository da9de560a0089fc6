# Its input is the object itself.
package policy.conftest

deny contains "no pods" if input.kind == "Pod"
