package engine

import (
	"fmt"

	"github.com/guesthand/guesthand/abi"
)

const (
	fdStdin  = 0
	fdStdout = 1
	fdStderr = 2
)

// streams is the guest's stdin, stdout and stderr. A command reads its payload from stdin and writes its result to stdout.
// For every other module, stdin is empty and both outputs go to the log.
type streams struct {
	c        *Call
	stdinPos int   // how much of the payload the guest has read from stdin
	closed   uint8 // has one bit for each descriptor that the guest has closed
}

// isOpen reports whether a descriptor is one of the three streams and was not closed.
func (s *streams) isOpen(fd uint32) bool { return fd <= fdStderr && s.closed&(1<<fd) == 0 }

func (s *streams) close(fd uint32) { s.closed |= 1 << fd }

func (s *streams) carryMessage() bool {
	return !s.c.run.starting && s.c.run.m.program.dialect == Command
}

// The next three methods each handle one of the guest's buffers. They return how many bytes they have handled, and whether
// they want the next buffer.

func (s *streams) readStdin(b []byte) (n int, more bool) {
	if !s.carryMessage() {
		return 0, false
	}
	n = copy(b, s.c.Payload[s.stdinPos:])
	s.stdinPos += n
	return n, n == len(b)
}

func (s *streams) writeStdout(b []byte) (n int, more bool) {
	r := &s.c.run
	if !s.carryMessage() {
		r.log.Stdout(b)
		return len(b), true
	}
	limit := r.m.cfg.Result
	if len(b) > limit-len(r.output.result) {
		s.c.abort(abi.Limit, fmt.Sprintf("result limit of %s exceeded", sizeText(uint64(limit))))
	}
	r.output.result = append(r.output.result, b...)
	return len(b), true
}

func (s *streams) writeStderr(b []byte) (n int, more bool) {
	s.c.run.log.Stderr(b)
	return len(b), true
}
