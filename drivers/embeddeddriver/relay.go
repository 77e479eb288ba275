package embeddeddriver

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/chans"
	"github.com/guesthand/guesthand/drivers/natsdriver"
)

const (
	// maxProducers is the most connections from producers.
	maxProducers = 256
	// relayBacklog is the most bytes that may wait for all producers together. The largest answer fits several
	// times.
	relayBacklog = 64 << 20
	// relayPatience is how long a producer may not read while bytes wait for it.
	relayPatience = 10 * time.Second
	relayChunk    = 32 << 10
	// maxHeaders is the most bytes that the headers of one message may have.
	maxHeaders = 1 << 20
	// acceptRetry is the delay after a connection could not be accepted, for example because the process has too
	// many open files.
	acceptRetry = 100 * time.Millisecond
)

// relay connects producers with the server. The server has one set of limits for all connections, and the host's
// own connection needs generous ones. The relay has tighter limits: it disconnects a producer that reads too slowly
// before that costs the host time or much memory.
type relay struct {
	server   *running
	admit    func(bytes int, continues bool) error
	disk     natsdriver.Disk // nil if answers need not wait for it
	password password
	listener net.Listener
	log      *lineLimit
	closed   chan struct{}
	working  sync.WaitGroup

	mu        sync.Mutex
	producers map[*producer]struct{} // nil after the relay was closed
	waiting   int                    // bytes that wait for all producers
}

// producer is a connection from outside, and its counterpart to the server.
type producer struct {
	outside, inside net.Conn
	wake            chan struct{} // has an element while bytes are pending; closed at the end

	// Guarded by the relay's lock.
	pending [][]byte
	size    int // bytes in pending, and those being written
}

func listenFor(s *running, admit func(int, bool) error, disk natsdriver.Disk, o Options) (*relay, error) {
	l, err := net.Listen("tcp", o.Listen)
	if err != nil {
		return nil, fmt.Errorf("listen for producers: %w", err)
	}
	r := &relay{
		server: s, admit: admit, disk: disk, password: password{o.Password, o.source}, listener: l, log: newLineLimit(o.Logger),
		closed: make(chan struct{}), producers: map[*producer]struct{}{},
	}
	r.working.Go(r.accept)
	return r, nil
}

// accept connects producers until the relay is closed.
func (r *relay) accept() {
	for {
		c, err := r.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			err = r.add(c)
		}
		if err == nil {
			continue
		}
		r.log.write(slog.LevelInfo, "a producer could not connect", slog.Any("error", err))
		select {
		case <-time.After(acceptRetry):
		case <-r.closed:
		}
	}
}

// add connects a producer with the server.
func (r *relay) add(c net.Conn) error {
	r.mu.Lock()
	full := len(r.producers) >= maxProducers
	r.mu.Unlock()
	if full {
		return errors.Join(fmt.Errorf("%s: there are already %d connections, the most allowed",
			c.RemoteAddr(), maxProducers), c.Close())
	}
	inside, err := r.server.InProcessConn()
	if err != nil {
		return errors.Join(err, c.Close())
	}
	p := &producer{outside: c, inside: inside, wake: make(chan struct{}, 1)}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.producers == nil {
		return errors.Join(c.Close(), inside.Close())
	}
	r.producers[p] = struct{}{}
	r.working.Go(func() { r.receive(p) })
	r.working.Go(func() { r.collect(p) })
	r.working.Go(func() { r.write(p) })
	return nil
}

// receive passes a producer's commands to the server until either side closes the connection.
func (r *relay) receive(p *producer) {
	defer r.drop(p)
	from, to := bufio.NewReaderSize(p.outside, relayChunk), bufio.NewWriterSize(p.inside, relayChunk)
	group := p.outside.RemoteAddr().String()
	for {
		line, err := from.ReadSlice('\n')
		if err == nil {
			err = r.passOn(to, line, from, group)
		}
		if err == nil && from.Buffered() == 0 {
			err = to.Flush()
		}
		if err != nil {
			return
		}
	}
}

var errProtocol = errors.New("not the NATS protocol")

// passOn writes one command of a producer to the server. The server's permissions cannot stop a client from reading
// all inboxes at once, so the relay only lets subscriptions pass that name an inbox. It writes a command with a
// subject again from its words, so that the server cannot read it differently. All subscriptions of a client become
// one queue group. Otherwise the server would copy an answer for each of thousands that match it.
func (r *relay) passOn(to *bufio.Writer, line []byte, payload io.Reader, group string) error {
	words := strings.Fields(string(line))
	if len(words) == 0 {
		return errProtocol
	}
	size := int64(0)
	switch words[0] = strings.ToUpper(words[0]); words[0] {
	case "CONNECT":
		line, err := r.password.translate(line)
		if err == nil {
			_, err = to.Write(line)
		}
		return err
	case "PING", "PONG", "UNSUB":
		_, err := to.Write(line)
		return err
	case "SUB":
		if len(words) != 3 && len(words) != 4 {
			return errProtocol
		}
		if !namesInbox(words[1]) {
			words[1] = "any." + words[1] // the server refuses this subject and tells the client
		}
		words = []string{"SUB", words[1], group, words[len(words)-1]}
	case "PUB", "HPUB":
		n, err := strconv.ParseUint(words[len(words)-1], 10, 31)
		if err != nil {
			return errProtocol
		}
		size = int64(n) + int64(len("\r\n"))
		if words[0] == "HPUB" {
			if payload, err = checkHeaders(words, payload); err != nil {
				return err
			}
		}
		if err := r.admit(int(n), false); err != nil && len(words) > 2 {
			r.log.write(slog.LevelWarn, "refused a producer's message", slog.Any("error", err))
			words[1] = "Disk-full." + words[1] // the server refuses this subject and tells the client
		}
	default:
		return errProtocol
	}
	if _, err := to.WriteString(strings.Join(words, " ") + "\r\n"); err != nil {
		return err
	}
	_, err := io.CopyN(to, payload, size)
	return err
}

// checkHeaders reads the headers of a command, and returns them with what follows. The server remembers each
// Nats-Msg-Id for minutes, so it must refuse long ones. Only the host itself may send counts with a message.
func checkHeaders(words []string, payload io.Reader) (io.Reader, error) {
	if len(words) < 4 {
		return nil, errProtocol
	}
	size, err := strconv.ParseUint(words[len(words)-2], 10, 31)
	if err != nil || size > maxHeaders {
		return nil, errProtocol
	}
	headers := make([]byte, size)
	if _, err := io.ReadFull(payload, headers); err != nil {
		return nil, err
	}
	for rest, found := headers, true; found; {
		_, rest, found = bytes.Cut(rest, []byte("Nats-Msg-Id:"))
		if id, _, _ := bytes.Cut(rest, []byte("\r\n")); found && len(bytes.TrimSpace(id)) > drivers.MaxName {
			words[1] = "Nats-Msg-Id-too-long." + words[1] // the server refuses this subject and tells the client
		}
	}
	if bytes.Contains(headers, []byte(natsdriver.HeaderCarried)) {
		words[1] = natsdriver.HeaderCarried + "-is-reserved." + words[1]
	}
	return io.MultiReader(bytes.NewReader(headers), payload), nil
}

// namesInbox returns false if a subject has a wildcard in the place of the inbox's name.
func namesInbox(subject string) bool {
	tokens := strings.Split(subject, ".")
	return len(tokens) > 1 && tokens[1] != "*" && tokens[1] != ">"
}

// collect reads everything that the server sends to a producer, so that nothing waits in the server.
func (r *relay) collect(p *producer) {
	defer close(p.wake)
	chunk := make([]byte, relayChunk)
	for {
		n, err := p.inside.Read(chunk)
		if err != nil {
			return
		}
		// The server does not know the address, so its refusals are logged here.
		if reason, refused := bytes.CutPrefix(chunk[:n], []byte("-ERR ")); refused {
			reason, _, _ = bytes.Cut(reason, []byte("\r\n"))
			r.log.write(slog.LevelInfo, "a producer was refused",
				slog.String("address", p.outside.RemoteAddr().String()), slog.String("reason", fmt.Sprintf("%.300s", reason)))
		}
		r.mu.Lock()
		p.pending = append(p.pending, bytes.Clone(chunk[:n]))
		r.count(p, n)
		if r.waiting > relayBacklog {
			r.dropSlowest()
		}
		r.mu.Unlock()
		chans.Ring(p.wake)
	}
}

// write sends the pending bytes to a producer.
func (r *relay) write(p *producer) {
	defer r.drop(p)
	var confirmed confirmations
	for more := true; more; {
		_, more = <-p.wake
		r.mu.Lock()
		some := p.pending
		p.pending = nil
		r.mu.Unlock()
		if err := confirmed.sync(r.disk, some); err != nil {
			r.log.write(slog.LevelWarn, "could not confirm a producer's messages", slog.Any("error", err))
			return
		}
		for _, b := range some {
			if err := p.outside.SetWriteDeadline(time.Now().Add(relayPatience)); err != nil {
				return
			}
			if _, err := p.outside.Write(b); err != nil {
				return
			}
			r.mu.Lock()
			r.count(p, -len(b))
			r.mu.Unlock()
		}
	}
}

// count adds n to the bytes that wait for a producer; r.mu is held.
func (r *relay) count(p *producer, n int) {
	if _, open := r.producers[p]; open {
		p.size += n
		r.waiting += n
	}
}

// dropSlowest disconnects the producer with the most waiting bytes; r.mu is held.
func (r *relay) dropSlowest() {
	var slowest *producer
	for p := range r.producers {
		if slowest == nil || p.size > slowest.size {
			slowest = p
		}
	}
	r.log.write(slog.LevelInfo, "a producer that reads too slowly was disconnected",
		slog.String("address", slowest.outside.RemoteAddr().String()))
	r.dropLocked(slowest)
}

// drop closes a producer's connection.
func (r *relay) drop(p *producer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dropLocked(p)
}

func (r *relay) dropLocked(p *producer) {
	if _, open := r.producers[p]; !open {
		return
	}
	delete(r.producers, p)
	r.waiting -= p.size
	// The goroutines that still use the connections get an error and end.
	_ = p.outside.Close()
	_ = p.inside.Close()
}

// close closes all connections and waits for the goroutines.
func (r *relay) close() error {
	if r == nil {
		return nil
	}
	close(r.closed)
	err := r.listener.Close()
	r.mu.Lock()
	for p := range r.producers {
		r.dropLocked(p)
	}
	r.producers = nil
	r.mu.Unlock()
	r.working.Wait()
	return err
}
