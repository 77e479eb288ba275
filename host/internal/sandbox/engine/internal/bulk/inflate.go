package bulk

import (
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/coro"
	"github.com/guesthand/guesthand/host/internal/base/cputime"
	"github.com/guesthand/guesthand/host/internal/base/gunzip"
)

const (
	// inflaterSize covers a stream's window, tables, buffer, dictionary and stack.
	inflaterSize = 256 << 10
	window       = 32 << 10
)

var errNoStream = errors.New("the stream is closed: it cannot outlast the message or the top level that began it, " +
	"and a worker instance keeps only the 32 that it has used last")

// inflater is a stream that is being decompressed. The library pulls its input, but the guest pushes it. So the
// library runs in a coroutine, which pauses when it has output, and with nil when it needs input.
type inflater struct {
	next  func() ([]byte, bool)
	stop  func()
	pause func([]byte) bool
	meter cputime.Meter // of the coroutine, which has another thread than the run

	input []byte // in the guest's memory, so only set during a call
	last  bool   // no more input follows
	used  int    // bytes of the latest call's body
	err   error

	lastUse int // Worker.uses
}

func inflateOpen(w *Worker, a []arg, _ []byte) ([]byte, error) {
	id, format, dictionary := a[0].n, a[1].word, a[2].bytes
	if w.inflaters[id] != nil {
		return nil, errors.New("another stream has this number")
	}
	if err := w.reserve(inflaterSize); err != nil {
		return nil, err
	}
	f := new(inflater)
	f.next, f.stop = coro.Pull(func(yield func([]byte) bool) {
		f.meter.Start(time.Now())
		defer func() { f.meter.Stop(time.Now()) }()
		f.pause = func(output []byte) bool {
			f.meter.Stop(time.Now())
			going := yield(output)
			f.meter.Start(time.Now())
			return going
		}
		f.err = f.unpack(format, dictionary)
	})
	if w.inflaters == nil {
		w.inflaters = map[int]*inflater{}
	}
	w.inflaters[id] = f
	w.touch(f)
	return nil, nil
}

func (w *Worker) touch(f *inflater) {
	w.uses++
	f.lastUse = w.uses
}

// keptStreams is how many outlast CloseStale.
const keptStreams = 32

// CloseStale ends the streams that were not used for longest. It is for a run without an end, because guests drop streams
// without a word.
func (w *Worker) CloseStale() {
	if len(w.inflaters) <= keptStreams {
		return
	}
	ids := slices.SortedFunc(maps.Keys(w.inflaters), func(a, b int) int { return w.inflaters[b].lastUse - w.inflaters[a].lastUse })
	for _, id := range ids[keptStreams:] {
		w.inflaters[id].stop()
		delete(w.inflaters, id)
	}
}

// inflate works until it has enough output, the body is used up, or the stream ends.
func inflate(w *Worker, a []arg, body []byte) ([]byte, error) {
	f, end, enough := w.inflaters[a[0].n], a[1].word, a[2].n
	if f == nil {
		return nil, errNoStream
	}
	w.touch(f)
	defer func() { f.input = nil }()
	out := &output{w: w}
	for f.used = 0; len(out.bytes) < enough; w.run.Yield() {
		upTo := min(f.used+piece, len(body))
		f.input = body[f.used:upTo]
		f.last = upTo == len(body) && end != "more"
		before := f.meter.Used()
		var p []byte
		var going bool
		w.run.Aside(func() time.Duration {
			p, going = f.next()
			return f.meter.Used() - before
		})
		f.used = upTo - len(f.input)
		if _, err := out.Write(p); err != nil {
			return nil, err
		}
		if !going || p == nil && f.used == len(body) {
			break
		}
	}
	return out.bytes, inZlibWords(f.err, end == "cut")
}

// inZlibWords returns the texts that programs know from zlib.
func inZlibWords(err error, mayBeCut bool) error {
	switch err {
	case io.EOF, io.ErrUnexpectedEOF:
		if mayBeCut {
			return nil
		}
		return errors.New("unexpected end of file")
	case gzip.ErrHeader, zlib.ErrHeader:
		return errors.New("incorrect header check")
	case gzip.ErrChecksum, zlib.ErrChecksum:
		return errors.New("incorrect data check")
	}
	return err
}

func inflateUsed(w *Worker, a []arg, _ []byte) ([]byte, error) {
	f := w.inflaters[a[0].n]
	if f == nil {
		return nil, errNoStream
	}
	return binary.BigEndian.AppendUint32(nil, uint32(f.used)), nil
}

func inflateClose(w *Worker, a []arg, _ []byte) ([]byte, error) {
	if f := w.inflaters[a[0].n]; f != nil {
		f.stop()
		delete(w.inflaters, a[0].n)
	}
	return nil, nil
}

func (f *inflater) unpack(format string, dictionary []byte) error {
	switch {
	case format == "raw":
		return f.drain(flate.NewReaderDict(f, dictionary))
	case format == "gzip" || (format == "auto" && f.more() && f.input[0] == gunzip.Magic):
		return f.drain(gunzip.NewReader(f))
	case format == "zlib" || format == "auto":
		r, err := zlib.NewReaderDict(f, dictionary)
		if err != nil {
			return err
		}
		return f.drain(r)
	}
	return lacks("the format", format)
}

func (f *inflater) drain(r io.Reader) error {
	buffer := make([]byte, window)
	for {
		n, err := r.Read(buffer)
		if !f.pause(buffer[:n]) || err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// more waits for input, and reports whether there is any.
func (f *inflater) more() bool {
	for len(f.input) == 0 {
		if f.last || !f.pause(nil) {
			return false
		}
	}
	return true
}

func (f *inflater) Read(p []byte) (int, error) {
	if !f.more() {
		return 0, io.EOF
	}
	n := copy(p, f.input)
	f.input = f.input[n:]
	return n, nil
}

// ReadByte lets the library stop exactly at the end of the stream.
func (f *inflater) ReadByte() (byte, error) {
	if len(f.input) == 0 && !f.more() {
		return 0, io.EOF
	}
	b := f.input[0]
	f.input = f.input[1:]
	return b, nil
}

// Peek returns the next bytes, at least one.
func (f *inflater) Peek(int) ([]byte, error) {
	if !f.more() {
		return nil, io.EOF
	}
	return f.input, nil
}
