;; The start of this handler reads what that of a Python module from 0.7.0 reads when it rehearses calls; see declared.Rehearsal.
;; The test adds the two sections. `make guests` builds it.
(module
  (import "guesthand_v1" "attribute_read" (func $read (param $name i32) (param $name_len i32) (param $dst i32) (param $len i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "section.py.http.client")
  (data (i32.const 32) "section.py._rehearsal_calls")
  (data (i32.const 64) "start.withheld")
  (func (export "_initialize")
    (drop (call $read (i32.const 0) (i32.const 22) (i32.const 128) (i32.const 16)))
    (drop (call $read (i32.const 32) (i32.const 27) (i32.const 128) (i32.const 16)))
    (drop (call $read (i32.const 64) (i32.const 14) (i32.const 128) (i32.const 16))))
  (func (export "handle") (result i64) (i64.const 0)))
