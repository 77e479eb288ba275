//go:build wasip1

// Uses the host through Go's own library. A message is a function's name and its arguments.
package main

import (
	"io"
	"net"
	"net/http"
	"strings"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	_ "github.com/guesthand/guesthand/abi/guest/go/guesthttp"
	_ "github.com/guesthand/guesthand/abi/guest/go/guestnet"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func checked(name string) string { return must(net.ResolveIPAddr("ip", name)).String() }

func handle(m *guesthand.Message) (err error) {
	defer func() { err, _ = recover().(error) }()
	words := strings.Fields(string(m.Payload()))
	switch args := words[1:]; words[0] {
	case "lookup":
		must(io.WriteString(m, checked(args[0])))
	case "get":
		request := must(http.NewRequest("GET", "http://"+checked(args[0])+":"+args[1], nil))
		request.Host = args[0] + ":" + args[1]
		must(io.Copy(m, must(http.DefaultClient.Do(request)).Body))
	case "dial":
		must(net.Dial("tcp", args[0]))
	case "connect":
		server := must(net.Dial("tcp", checked(args[0])+":"+args[1]))
		defer server.Close()
		must(io.WriteString(server, "GET / HTTP/1.0\r\nHost: raw\r\n\r\n"))
		must(io.Copy(m, server))
	}
	return nil
}
