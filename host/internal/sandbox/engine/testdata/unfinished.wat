;; A handler that succeeds, and whose answer to whether something is left behind never comes.
(module
  (memory (export "memory") 1)
  (func (export "handle") (result i64) (i64.const 0))
  (func (export "guesthand_unfinished") (result i32) (loop (br 0)) (unreachable)))
