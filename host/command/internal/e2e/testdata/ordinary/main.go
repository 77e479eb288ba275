//go:build wasip1

// Uses the host through Go's own library. A message is a function's name and its arguments.
package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	_ "github.com/guesthand/guesthand/abi/guest/go/guesthttp"
	_ "github.com/guesthand/guesthand/abi/guest/go/guestnet"
)

var logFile, table *os.File

func init() {
	if _, err := os.Stat("/srv/out"); err == nil {
		check(os.MkdirAll("/srv/out/logs", 0o777))
		logFile = must(os.OpenFile("/srv/out/logs/job.log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o666))
		table = must(os.Open("/srv/in/table"))
	}
}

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
	case "read":
		must(m.Write(must(os.ReadFile(args[0]))))
	case "write":
		check(os.MkdirAll(path.Dir(args[0]), 0o777))
		file := must(os.OpenFile(args[0], os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666))
		must(file.WriteString(strings.Repeat("x", must(strconv.Atoi(args[1])))))
	case "export":
		check(os.WriteFile("/tmp/part", []byte("exported"), 0o666))
		check(os.Rename("/tmp/part", args[0]+".new"))
		check(os.Rename(args[0]+".new", args[0]))
	case "count":
		fmt.Fprint(m, len(must(os.ReadDir(args[0]))))
	case "remove":
		check(os.RemoveAll(args[0]))
	case "log":
		must(logFile.WriteString(args[0]))
		must(io.CopyN(m, table, 2))
	case "progress":
		check(guesthand.Progress(-1, "counting"))
		check(guesthand.Progress(must(strconv.ParseFloat(args[0], 64)), "4 of 10 rows"))
		for _, err := os.Stat(args[1]); err != nil; _, err = os.Stat(args[1]) {
			time.Sleep(20 * time.Millisecond)
		}
	case "traced":
		trace := &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) { fmt.Fprint(m, "from ", got.Conn.RemoteAddr()) }}
		request := must(http.NewRequest("GET", args[0], nil))
		request = request.WithContext(httptrace.WithClientTrace(request.Context(), trace))
		check(must(http.DefaultClient.Do(request)).Body.Close())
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
