//go:build wasip1

// This handler does what its payload names. handler.mjs and handler.py do the same.
package main

import (
	"os"
	"slices"
	"strconv"
	"strings"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

var (
	top = os.Getenv("REGION") + " " + os.Getenv("KEY")
	log = must(os.CreateTemp("", "notes"))
	_   = must(log.WriteString("start"))
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func step(name string) (result string, err error) {
	switch name {
	case "top":
		return top, nil
	case "environment":
		return strings.Join(slices.Sorted(slices.Values(os.Environ())), " "), nil
	case "leave":
		must(log.WriteString(" message"))
		must(os.OpenFile("/tmp/left", os.O_CREATE|os.O_EXCL, 0o600))
		return string(must(os.ReadFile(log.Name()))), nil
	case "fill":
		for f, b := must(os.Create("/tmp/large")), make([]byte, 1<<20); err == nil; {
			_, err = f.Write(b)
		}
		return "", err
	case "outside":
		return "", os.WriteFile("report.csv", nil, 0o600)
	}
	dir := must(os.MkdirTemp("", "files"))
	must(0, os.MkdirAll(dir+"/x/y", 0o700))
	for i := range 2000 {
		must(0, os.WriteFile(dir+"/x/y/"+strconv.Itoa(i), nil, 0o600))
	}
	must(0, os.Rename(dir+"/x", dir+"/z"))
	if n := len(must(os.ReadDir(dir + "/z/y"))); n != 2000 {
		panic(n)
	}
	must(0, os.RemoveAll(dir))
	_, err = os.Stat(dir)
	return strconv.FormatBool(!os.IsNotExist(err)), nil
}

//go:wasmexport handle
func handle() int64 {
	return guesthand.Run(func(m *guesthand.Message) error {
		result, err := step(string(m.Payload()))
		must(m.Write([]byte(result)))
		return err
	})
}

func main() {}
