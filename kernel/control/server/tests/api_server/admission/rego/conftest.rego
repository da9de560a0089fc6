# Its input is the object itself, although it has the string "review".
package policy.conftest

deny contains "no pods" if {
	input.kind == "Pod"
	input.metadata.name != "review"
}
