//go:build wasip1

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

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// Source returns the address at which a package listens for a name, or why it does not.
type Source func(name string) (netip.Addr, error)

var sources []Source

// Unknown is told of a name that no source has. Set it in init.
var Unknown = func(name string) {}

// Add makes net.DefaultResolver ask a source, before those that were added earlier. Call it in init.
func Add(s Source) {
	sources = append([]Source{s}, sources...)
	Serve()
}

// Serve makes net.DefaultResolver ask the host. Call it in init.
func Serve() { net.DefaultResolver.Dial = dialNameServer }

// Listen is told of a name's real addresses, and reports whether a Dial to them can work. Set it in init.
var Listen = func(name string, addrs []netip.Addr) (bool, error) { return false, nil }

// lookUp prefers real addresses. But a Dial that cannot work would fail as if the server were down, which jobs often
// take for the server's fault. The sources tell the host of it.
func lookUp(name string) ([]netip.Addr, error) {
	addrs, err := Real(name)
	if len(addrs) == 0 && err == nil {
		return nil, nil
	}
	if len(addrs) > 0 {
		if listens, err := Listen(name, addrs); listens || err != nil {
			return addrs, err
		}
	}
	maybeDatabase := len(sources) > 0 && errors.Is(err, guesthand.ErrNotGranted) // pgx looks up before it dials
	if !errors.Is(err, ErrSkipped) && !maybeDatabase && !onlyDials() {
		return addrs, err
	}
	addr, err := fromSources(name)
	return []netip.Addr{addr}, err
}

func fromSources(name string) (netip.Addr, error) {
	if len(sources) == 0 {
		return netip.Addr{}, refuse("the handler cannot make its own connections; for a direct call of a transport's " +
			"RoundTrip, use guesthttp.Route; for other servers, import guestnet and list them in tcp.allow")
	}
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

// refuse returns an error, and tells the host of it.
func refuse(why string) error {
	_, _ = guesthand.Call("run_refused", "grant", []byte(why), 0) // older hosts lack the call
	return errors.New(why)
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
	typeAAAA   = "\x00\x1c\x00\x01"
)

// Write answers a query. Its error becomes part of the library's.
func (s *nameServer) Write(query []byte) (int, error) {
	name, question, ok := readQuestion(query)
	if !ok {
		return 0, errors.New("the DNS query is malformed")
	}
	kind := string(question[len(question)-len(typeA):])
	if kind != typeA && kind != typeAAAA {
		return 0, refuse("a handler can look up only addresses, and no other records of " + name)
	}
	addrs, err := lookUp(name)
	if err != nil {
		return 0, err
	}
	var records byte
	var record []byte
	for _, addr := range addrs {
		if addr.Is4() == (kind == typeA) {
			records++
			record = append(record, "\xc0\x0c"+kind+"\x00\x00\x00\x00\x00"...) // for the question's name
			record = append(append(record, byte(addr.BitLen()/8)), addr.AsSlice()...)
		}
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
