//go:build wasip1

// The handler of TestWorkerInGo.
package main

import (
	"database/sql"
	"fmt"
	"net"
	"runtime"

	_ "github.com/lib/pq"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	_ "github.com/guesthand/guesthand/abi/guest/go/guestdb"
	_ "github.com/guesthand/guesthand/abi/guest/go/guestnet"
)

var wake, refused = make(chan struct{}), make(chan error)

func init() {
	go func() {
		<-wake
		refused <- guesthand.KVPut("key", nil, 0)
	}()
}

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) (err error) {
	switch text := string(m.Payload()); text {
	case "look up":
		_, err = net.LookupHost("localhost") // each listed port gets a listener in the module
		fmt.Fprint(m, "has them all")
	case "count":
		fmt.Fprint(m, "few goroutines: ", runtime.NumGoroutine() < 200)
	case "strict":
		_, err = guesthand.Call("run_strict", "", nil, 0)
		close(wake)
		fmt.Fprint(m, "refused: ", <-refused != nil)
	default:
		var db *sql.DB
		if db, err = sql.Open("postgres", "postgres://main"); err == nil {
			_, err = db.Exec(text)
		}
	}
	return err
}
