package web

import (
	"context"
	"io"
	"sync"
)

// handover passes the pieces of an upload to net/http. Unlike with an io.Pipe, the writer can stop without an error for
// the reader: net/http would then close the connection, and lose a response that explains the refusal.
type handover struct {
	pieces  chan []byte
	read    chan struct{}   // a piece has been read
	stopped chan struct{}   // closed by refuse
	closed  context.Context // ends with the request, or by Close
	close   context.CancelFunc
	refuse  func() // lets hand fail from then on
	piece   []byte // only Read uses it
}

func newHandover(request context.Context) *handover {
	h := &handover{pieces: make(chan []byte), read: make(chan struct{}, 1), stopped: make(chan struct{})}
	h.closed, h.close = context.WithCancel(request)
	h.refuse = sync.OnceFunc(func() { close(h.stopped) })
	context.AfterFunc(h.closed, h.refuse)
	return h
}

func (h *handover) refused() bool {
	select {
	case <-h.stopped:
		return true
	default:
		return false
	}
}

// hand reports whether all of a piece was read. If not, the reader may still use it.
func (h *handover) hand(ctx context.Context, piece []byte) bool {
	if len(piece) == 0 {
		return !h.refused()
	}
	for to := h.pieces; ; to = nil {
		select {
		case to <- piece:
		case <-h.read:
			return true
		case <-h.stopped:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// end follows the last piece. A body that lacks some gets no end, or the server would take it for complete.
func (h *handover) end() {
	if !h.refused() {
		close(h.pieces)
	}
}

func (h *handover) Read(p []byte) (int, error) {
	if len(h.piece) == 0 {
		select {
		case h.piece = <-h.pieces:
		case <-h.closed.Done():
			return 0, h.closed.Err()
		}
		if h.piece == nil {
			return 0, io.EOF
		}
	}
	n := copy(p, h.piece)
	h.piece = h.piece[n:]
	if len(h.piece) == 0 {
		h.read <- struct{}{}
	}
	return n, nil
}

func (h *handover) Close() error {
	h.close()
	return nil
}
