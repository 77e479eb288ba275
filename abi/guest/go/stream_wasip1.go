//go:build wasip1

package guesthand

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/bits"
)

// The last line of a request's head.
const (
	manually       = "\n:options: manual"
	stream         = "\n:options: stream"
	streamManually = stream + " manual"
	withPeer       = " peer"
)

// pieceSize is how much of a body one call carries. A smaller body goes with its request.
const pieceSize = 512 << 10

// exchangeFrom is exchange with a body that is read meanwhile.
func exchangeFrom(ctx context.Context, what, head string, from io.Reader) (*Response, error) {
	piece, err := readPiece(from, make([]byte, 0, 2<<10))
	if err != nil {
		return nil, err
	}
	if len(piece) < pieceSize {
		return exchange(ctx, what, head, piece)
	}
	answer, err := bodyCall(ctx, "http_upload", head, nil, nil)
	if err != nil {
		return nil, err
	}
	number := string(answer)
	defer closeBody(number)
	for {
		enough, err := bodyCall(ctx, "http_write", number, piece, nil)
		if err != nil {
			return nil, err
		}
		if len(enough) > 0 || len(piece) < pieceSize {
			return exchange(ctx, what, head+" upload="+number, nil)
		}
		if piece, err = readPiece(from, piece[:0]); err != nil {
			return nil, err
		}
	}
}

// readPiece returns less than pieceSize only at the end.
func readPiece(from io.Reader, piece []byte) ([]byte, error) {
	for len(piece) < pieceSize {
		if len(piece) == cap(piece) {
			piece = append(make([]byte, 0, 4*len(piece)), piece...)
		}
		n, err := from.Read(piece[len(piece):cap(piece)])
		piece = piece[:len(piece)+n]
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("read the request's body: %w", err)
		}
	}
	return piece, nil
}

// bodyCall is like Call, but other goroutines continue meanwhile. The answer is in buffer if it fits.
func bodyCall(ctx context.Context, name, target string, body, buffer []byte) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if err := enter(ctx); err != nil {
		return nil, err
	}
	defer func() { <-open }()
	id := callStart(name, target, addr(body), uint32(len(body)), 0)
	return whenAnswered(ctx, name, id, func(id int32) ([]byte, error) {
		calling.Lock()
		defer calling.Unlock()
		n := callWait(id, addr(buffer), uint32(len(buffer)))
		if int(n) > len(buffer) {
			buffer = make([]byte, 1<<bits.Len32(uint32(n-1)))
			n = callWait(id, addr(buffer), uint32(len(buffer)))
		}
		if n < 0 {
			return nil, HostError(n)
		}
		return buffer[:n], nil
	})
}

// closeBody does not wait for room among the open calls. If there is none, the body ends with the run.
func closeBody(number string) { _, _ = Call("http_close", number, nil, 0) }

// bodyOf returns all of a response's body, of which r may have only the beginning.
func bodyOf(ctx context.Context, r *Response) io.ReadCloser {
	number := r.Headers[":body"]
	if number == nil {
		return &wholeBody{*bytes.NewReader(r.Body)}
	}
	delete(r.Headers, ":body")
	d := &download{number: number[0], unread: r.Body}
	d.ctx, d.cancel = context.WithCancelCause(ctx)
	return d
}

// download is a body that still arrives.
type download struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	number string
	buffer []byte
	unread []byte
	err    error // after it, the host has closed the body
}

func (d *download) Read(p []byte) (int, error) {
	if len(d.unread) == 0 && len(p) > 0 {
		if d.err == nil {
			d.err = d.next()
		}
		if d.err != nil {
			return 0, d.err
		}
	}
	n := copy(p, d.unread)
	d.unread = d.unread[n:]
	return n, nil
}

func (d *download) next() (err error) {
	d.buffer, err = bodyCall(d.ctx, "http_read", d.number, nil, d.buffer[:cap(d.buffer)])
	d.unread = d.buffer
	switch {
	case err != nil && d.ctx.Err() != nil:
		closeBody(d.number)
		return context.Cause(d.ctx)
	case err == nil && len(d.buffer) == 0:
		return io.EOF
	}
	return err
}

func (d *download) Close() error {
	d.cancel(errors.New("read on a closed response body"))
	if d.err == nil {
		closeBody(d.number)
	}
	return nil
}
