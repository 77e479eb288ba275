//go:build wasip1

// A native handler that returns before its work is done, or has its own transport. The payload says how.
package main

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/textproto"
	"strings"
	"syscall"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/guesthttp"
	_ "github.com/guesthand/guesthand/abi/guest/go/guestnet"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

var queued = make(chan bool, 1)

func init() {
	go func() {
		for range queued {
			post()
		}
	}()
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func post() { must(http.Post(guesthand.Config("URL"), "text/plain", strings.NewReader("x"))) }

func dial() net.Conn { return must(net.Dial("tcp", guesthand.Config("SERVER"))) }

func postAfter(wait func()) {
	go func() {
		wait()
		post()
	}()
}

func get(t *http.Transport) error {
	_, err := (&http.Client{Transport: t}).Get(guesthand.Config("URL"))
	return err
}

func refuse(_, address string, _ syscall.RawConn) error { return errors.New("blocked " + address) }

func ownDial(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }

func handle(m *guesthand.Message) error {
	const short = 200 * time.Millisecond
	switch string(m.Payload()) {
	case "many":
		for range 100 {
			go post()
		}
	case "get first":
		postAfter(func() { must(http.Get(guesthand.Config("URL"))) })
	case "worker":
		queued <- true
	case "sleep":
		postAfter(func() { time.Sleep(short) })
	case "after":
		postAfter(func() { <-time.After(short) })
	case "timer":
		time.AfterFunc(short, post)
	case "long timer":
		time.AfterFunc(time.Hour, post)
	case "long sleep":
		postAfter(func() { time.Sleep(time.Hour) })
	case "dialogue":
		postAfter(func() {
			c := textproto.NewConn(dial())
			for range 3 {
				must(c.Cmd("hello"))
				must(c.ReadLine())
			}
		})
	case "bytes":
		must(dial().Write(make([]byte, 1<<20)))
	case "idle": // the ticker shows whether the run waits
		c := dial()
		must(io.WriteString(c, "hello\n"))
		must(c.Read(make([]byte, 1)))
		go io.Copy(io.Discard, c)
		postAfter(func() { <-time.Tick(1900 * time.Millisecond) })
	case "unlisted":
		_, err := net.Dial("tcp", "other.test:25")
		m.WriteString(err.Error())
	case "plain dialer":
		return get(&http.Transport{DialContext: (&net.Dialer{Timeout: time.Second}).DialContext})
	case "guard":
		return get(&http.Transport{DialContext: (&net.Dialer{Control: refuse}).DialContext})
	case "own dialer":
		return get(&http.Transport{DialContext: ownDial})
	case "concrete":
		request := must(http.NewRequest("POST", guesthand.Config("URL"), strings.NewReader("x")))
		must(guesthttp.Route(http.DefaultTransport.(*http.Transport)).RoundTrip(request))
	}
	return nil
}
