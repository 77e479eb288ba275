//go:build wasip1

package guestdb

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"runtime"
	"strconv"
	"sync/atomic"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/internal/names"
)

// address is where the database listens, in the module's own memory.
var address = net.TCPAddr{IP: net.IP{127, 0, 54, 32}, Port: 5432}

// spareRelays is how many goroutines wait for a connection. A goroutine that began during a message would count as one
// that the handler has left running, for as long as a pool keeps its connection.
const spareRelays = 16

func init() {
	listener, err := net.ListenTCP("tcp4", &address)
	// Without these, lib/pq looks for the system's user and insists on TLS. The host ignores the user.
	if err = errors.Join(err, setDefault("PGUSER", "handler"), setDefault("PGSSLMODE", "disable")); err != nil {
		panic("guestdb: " + err.Error())
	}
	names.Add(lookUp)
	spare := make(chan net.Conn)
	for range spareRelays {
		go func() {
			for driver := range spare {
				relay(driver)
			}
		}()
	}
	go accept(listener, spare)
	runtime.Gosched() // lets the goroutines run until they wait
}

func setDefault(variable, value string) error {
	return os.Setenv(variable, cmp.Or(os.Getenv(variable), value))
}

func accept(listener net.Listener, spare chan<- net.Conn) {
	for {
		driver, err := listener.Accept()
		if err != nil {
			panic("guestdb: " + err.Error()) // the listener is never closed
		}
		select {
		case spare <- driver:
		default:
			go relay(driver)
		}
	}
}

// connections counts the connections of this instance. Package guestsql has the number 0.
var connections atomic.Int64

// newTarget returns the host's name for a new connection.
func newTarget(database string) string {
	return database + "/" + strconv.FormatInt(connections.Add(1), 10)
}

func send(target string, b []byte) (answer []byte, err error) {
	return guesthand.Call("sql_send", target, b, 0)
}

// sendPart is send for an answer that may come in parts. If more is true, the next call gives the next part, also without bytes.
func sendPart(target string, b []byte) (part []byte, more bool, err error) {
	part, err = guesthand.Call("sql_send", target, b, time.Millisecond)
	part, more = bytes.CutPrefix(part, []byte{'+'})
	return part, more, err
}

// forward sends a driver's bytes, and gives it the answer as fast as it reads. It reports whether the driver has gone.
func forward(driver net.Conn, target string, b []byte) (gone bool, err error) {
	for more := true; more; b = nil {
		var part []byte
		if part, more, err = sendPart(target, b); err != nil {
			part = fatal(err)
		}
		if len(part) > 0 {
			if _, closed := driver.Write(part); closed != nil {
				return true, err
			}
		}
	}
	return false, err
}

// relay passes a driver's bytes to the host, and the answers back, until one side ends the connection.
func relay(driver net.Conn) {
	defer driver.Close()
	target := newTarget("") // only the name of the handler's database has this address
	buffer := make([]byte, 32<<10)
	answers := answersOf(driver.(*net.TCPConn))
	for {
		n, err := driver.Read(buffer)
		if err != nil {
			break
		}
		if err := guesthand.ActForReceiver(answers); err != nil {
			driver.Write(fatal(err)) // it fails only if the driver has gone
			break
		}
		awaitTurn(target, buffer[:n])
		gone, err := forward(driver, target, buffer[:n])
		if gone {
			break
		}
		if err != nil || string(buffer[:n]) == terminate {
			return
		}
	}
	wakeOthers()
	if _, err := send(target, []byte(terminate)); err != nil {
		guesthand.Logf(guesthand.LevelWarn, "close a connection to the database: %v", err)
	}
}

// fatal returns the message with which a server reports an error and ends the connection.
func fatal(err error) []byte {
	fields := "SFATAL\x00VFATAL\x00C08006\x00M" + err.Error() + "\x00\x00"
	return append(binary.BigEndian.AppendUint32([]byte{'E'}, uint32(4+len(fields))), fields...)
}
