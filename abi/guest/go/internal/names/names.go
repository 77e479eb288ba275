// Package names answers Go's resolver in a module, for the packages that listen in its in-memory network.
package names

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"strings"
	"time"
)

// Source returns the IPv4 address of a name, or why it has none.
type Source func(name string) (netip.Addr, error)

var sources []Source

// Unknown is told of a name that no source has. Set it in init.
var Unknown = func(name string) {}

// Add makes net.DefaultResolver ask a source, before those that were added earlier. Call it in init.
func Add(s Source) {
	sources = append([]Source{s}, sources...)
	net.DefaultResolver.Dial = dialNameServer
}

func lookUp(name string) (netip.Addr, error) {
	var reasons []string
	for _, source := range sources {
		addr, err := source(name)
		if err == nil {
			return addr, nil
		}
		reasons = append(reasons, err.Error())
	}
	Unknown(name)
	return netip.Addr{}, errors.New(strings.Join(reasons, "; "))
}

// nameServer is a connection on which Go's resolver speaks DNS, as over TCP.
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

// Write answers a query. Its error becomes part of the library's.
func (s *nameServer) Write(query []byte) (int, error) {
	name, question, ok := readQuestion(query)
	if !ok {
		return 0, errors.New("the DNS query is malformed")
	}
	addr, err := lookUp(name)
	if err != nil {
		return 0, err
	}
	var records byte
	var record []byte
	if bytes.HasSuffix(question, []byte(typeA)) {
		records = 1
		record = append([]byte("\xc0\x0c"+typeA+"\x00\x00\x00\x00\x00\x04"), addr.AsSlice()...) // for the question's name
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
