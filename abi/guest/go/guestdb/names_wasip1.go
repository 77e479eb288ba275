//go:build wasip1

package guestdb

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"
)

// nameServer is a connection on which Go's resolver speaks DNS, as over TCP. It knows only the database's name.
type nameServer struct {
	net.Conn // nil: the resolver calls only the methods below
	answer   bytes.Buffer
}

func dialNameServer(context.Context, string, string) (net.Conn, error) { return &nameServer{}, nil }

func (s *nameServer) Read(b []byte) (int, error) { return s.answer.Read(b) }
func (*nameServer) SetDeadline(time.Time) error  { return nil }
func (*nameServer) Close() error                 { return nil }

// The layout of a query: its length, a header, and a question. That is a name, a type and a class.
const (
	idAt       = 2
	questionAt = 14
	typeA      = "\x00\x01\x00\x01"
)

// Write answers a query. Its error becomes part of the driver's.
func (s *nameServer) Write(query []byte) (int, error) {
	name, question, ok := readQuestion(query)
	if !ok {
		return 0, errors.New("guestdb: the DNS query is malformed")
	}
	if err := checkName(name); err != nil {
		return 0, err
	}
	var records byte
	var record []byte
	if bytes.HasSuffix(question, []byte(typeA)) {
		records = 1
		record = append([]byte("\xc0\x0c"+typeA+"\x00\x00\x00\x00\x00\x04"), address.IP...) // for the question's name
	}
	header := []byte{query[idAt], query[idAt+1], 0x85, 0x80, 0, 1, 0, records, 0, 0, 0, 0} // an authoritative answer
	s.answer.Write(binary.BigEndian.AppendUint16(nil, uint16(len(header)+len(question)+len(record))))
	s.answer.Write(bytes.Join([][]byte{header, question, record}, nil))
	return len(query), nil
}

func readQuestion(query []byte) (name string, question []byte, ok bool) {
	var labels []string
	at := questionAt
	for ; at < len(query) && query[at] != 0; at += 1 + int(query[at]) {
		labels = append(labels, string(query[at+1:min(at+1+int(query[at]), len(query))]))
	}
	end := at + 1 + len(typeA)
	if end > len(query) || len(labels) == 0 {
		return "", nil, false
	}
	return strings.Join(labels, "."), query[questionAt:end], true
}

// granted is the name that the host has accepted, or "".
var granted struct {
	sync.Mutex
	name string
}

// sslRequest is the shortest thing that a client can begin with. The host answers it without the database.
const sslRequest = "\x00\x00\x00\x08\x04\xd2\x16\x2f"

// checkName returns nil if the handler's database has this name. A wrong name is asked about each time, so that the host
// can add the cause to that run's error.
func checkName(name string) error {
	granted.Lock()
	defer granted.Unlock()
	if name == granted.name {
		return nil
	}
	if _, err := send(newTarget(name), []byte(sslRequest)); err != nil {
		return fmt.Errorf("a handler can connect only to its database: %w", err)
	}
	granted.name = name
	return nil
}
