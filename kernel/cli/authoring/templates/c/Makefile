CC = clang
CFLAGS = --target=wasm32-wasi -mexec-model=reactor -O2 -Wall -Wextra -Wno-unused-parameter -Ibindings

policy_name.wasm: policy.c $(wildcard *.h) bindings/WORLD.c
	$(CC) $(CFLAGS) -o $@ policy.c bindings/WORLD.c bindings/WORLD_component_type.o

bindings/WORLD.c: wit/world.wit
	wit-bindgen c wit --world WORLD --out-dir bindings
