;; A command that also works as a worker instance. It copies up to 16 bytes from stdin to stdout, and returns without proc_exit.
(module
  (import "guesthand_v1" "attribute_read" (func $attribute_read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_read" (func $fd_read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $fd_write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "worker")

  ;; Reading the attribute "worker" tells the host that the module supports worker instances.
  (func $read_phase (drop (call $attribute_read (i32.const 0) (i32.const 6) (i32.const 64) (i32.const 16))))
  (start $read_phase)

  (func (export "guesthand_background"))

  (func (export "_start")
    (i32.store (i32.const 16) (i32.const 64))
    (i32.store (i32.const 20) (i32.const 16))
    (drop (call $fd_read (i32.const 0) (i32.const 16) (i32.const 1) (i32.const 20)))
    (drop (call $fd_write (i32.const 1) (i32.const 16) (i32.const 1) (i32.const 24)))))
