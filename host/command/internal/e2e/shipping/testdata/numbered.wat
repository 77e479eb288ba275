;; A handler that posts "BEHAVIOUR VERSION FAILURES PAYLOAD" to the URL in its configuration. Tests patch
;; the behaviour and the version in the last data segment. Only the behaviour G posts. T traps,
;; L loops, and A, P and R return the outcomes retry, permanent and reject.
(module
  (import "guesthand_v1" "payload_read" (func $payload_read (param i32 i32 i32) (result i32)))
  (import "guesthand_v1" "attribute_read" (func $attribute_read (param i32 i32 i32 i32) (result i32)))
  (import "guesthand_v1" "http_send" (func $http_send (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (func $behaves (param $letter i32) (result i32)
    (i32.eq (i32.load8_u (i32.const 4096)) (local.get $letter)))
  (func (export "handle") (result i64)
    (if (call $behaves (i32.const 0x54)) (then (unreachable)))
    (if (call $behaves (i32.const 0x4c)) (then (loop $ever (br $ever))))
    (if (call $behaves (i32.const 0x41)) (then (return (i64.const 1))))
    (if (call $behaves (i32.const 0x50)) (then (return (i64.const 12))))
    (if (call $behaves (i32.const 0x52)) (then (return (i64.const 13))))
    (drop (call $attribute_read (i32.const 16) (i32.const 8) (i32.const 4103) (i32.const 1)))
    (i64.extend_i32_u (i32.ne (i32.const 200) (call $http_send
      (i32.const 1024)
      (i32.add (i32.const 5) (call $attribute_read (i32.const 0) (i32.const 10) (i32.const 1029) (i32.const 1024)))
      (i32.const 4096)
      (i32.add (i32.const 9) (call $payload_read (i32.const 4105) (i32.const 1024) (i32.const 0)))))))
  (data (i32.const 0) "config.url")
  (data (i32.const 16) "failures")
  (data (i32.const 1024) "POST ")
  (data (i32.const 4096) "G 0000 ? "))
