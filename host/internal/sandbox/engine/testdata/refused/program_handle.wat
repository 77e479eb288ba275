;; Built as a program: handle works only once _start has set the runtime up.
(module
  (memory (export "memory") 1)
  (global $ready (mut i32) (i32.const 0))
  (func (export "_start") (global.set $ready (i32.const 1)))
  (func (export "handle") (result i64)
    (if (i32.eqz (global.get $ready)) (then unreachable))
    (i64.const 0)))
