(module (import "env" "__syscall_getcwd" (func (param i32 i32) (result i32))) (memory (export "memory") 1) (func (export "_start")))
