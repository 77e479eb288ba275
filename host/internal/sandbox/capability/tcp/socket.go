package tcp

import (
	"net"
	"sync"
	"sync/atomic"
)

// socket counts the bytes that the system has taken, so that it can tell how many of them the server has acknowledged.
type socket struct {
	*net.TCPConn
	written atomic.Int64
	writing atomic.Bool

	mu    sync.Mutex
	ended bool // the end of the stream is on its way; the system counts it as one byte
}

func (s *socket) Write(b []byte) (int, error) {
	s.writing.Store(true)
	defer s.writing.Store(false)
	n, err := s.TCPConn.Write(b)
	s.written.Add(int64(n))
	return n, err
}

// CloseWrite also ends a Write that waits.
func (s *socket) CloseWrite() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.TCPConn.CloseWrite()
	s.ended = s.ended || err == nil
	return err
}

// acknowledged returns at least how many bytes the server has got. final is true if it will get no more.
func (s *socket) acknowledged() (n int64, final bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	writing, written := s.writing.Load(), s.written.Load()
	queued, reset, err := sendQueue(s.TCPConn)
	if err != nil {
		return 0, true
	}
	n = written - queued
	if s.ended {
		n++
	}
	// The queue already has the first bytes of a Write that is under way, and written does not.
	return n, reset && !writing && !s.writing.Load() && written == s.written.Load()
}
