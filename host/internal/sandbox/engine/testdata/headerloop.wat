;; Makes a request, then asks for the size of the response's headers for ever.
(module
  (import "guesthand_v1" "http_send" (func $http_send (param i32 i32 i32 i32) (result i32)))
  (import "guesthand_v1" "http_header_read" (func $http_header_read (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "GET https://a.example/")
  (func (export "handle") (result i64)
    (drop (call $http_send (i32.const 0) (i32.const 22) (i32.const 0) (i32.const 0)))
    (loop $again
      (drop (call $http_header_read (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0)))
      (br $again))
    (i64.const 0)))
