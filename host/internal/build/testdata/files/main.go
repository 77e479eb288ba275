//go:build wasip1

// This handler makes the same files as handler.py, in the folder that the message names.
package main

import (
	"fmt"
	"os"
	"strings"
	"syscall"
)

//go:wasmimport guesthand_v1 attribute_read
func attributeRead(name string, dst *byte, size int32) int32

//go:wasmimport guesthand_v1 result_write
func resultWrite(text string) int32

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

//go:wasmexport handle
func handle() int64 {
	var folder [64]byte
	check(os.Chdir(string(folder[:attributeRead("id", &folder[0], int32(len(folder)))])))
	check(os.WriteFile("plain", nil, 0o666))
	check(os.WriteFile("private", nil, 0o600))
	check(os.WriteFile("private", nil, 0o666))
	check(os.WriteFile("changed", nil, 0o600))
	check(os.Chmod("changed", 0o751))
	check(must(os.Create("opened")).Chmod(0o640))
	check(must(os.OpenRoot(".")).Mkdir("folder", 0o700))
	check(os.Rename(must(os.CreateTemp("/tmp", "a")).Name(), "moved"))
	syscall.Umask(0)
	must(os.Create("shared"))
	syscall.Umask(0o077)
	must(os.Create("masked"))
	var modes []string
	for _, entry := range must(os.ReadDir(".")) {
		modes = append(modes, fmt.Sprintf("%s=%o", entry.Name(), must(entry.Info()).Mode().Perm()))
	}
	resultWrite(strings.Join(modes, " "))
	return 0
}

func main() {}
