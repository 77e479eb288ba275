//go:build wasip1

// The payload is COMMAND ADDRESS SIZE.
package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	_ "github.com/guesthand/guesthand/abi/guest/go/guesthttp"
	"github.com/guesthand/guesthand/abi/guest/go/guestnet"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	words := strings.Fields(string(m.Payload()) + " 0")
	command, address := words[0], words[1]
	dial := guestnet.Dial
	switch command {
	case "forget":
		go post(address)
		return nil
	case "await":
		return post(address)
	case "relay":
		dial = new(net.Dialer).DialContext
	}
	size, err := strconv.Atoi(words[2])
	if err != nil {
		return err
	}
	conn, err := dial(context.Background(), "tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Write(make([]byte, size))
	if command != "caught" {
		return err
	}
	if err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	if err != nil {
		_, err = fmt.Fprint(m, "caught")
	}
	return err
}

func post(address string) error {
	response, err := http.Post("http://"+address, "", nil)
	if err != nil {
		return err
	}
	return response.Body.Close()
}
