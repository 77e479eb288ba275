(module (import "guesthand_v1" "payload_len" (func (result i32))) (memory (export "memory") 1) (func (export "handle") (result i64) (i64.const 0)))
