package compile

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/sysmem"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/codecache"
)

// compiler is a process that compiles modules. It ends when its standard input is closed, and therefore also
// when this process ends.
type compiler struct {
	cmd    *exec.Cmd
	in     io.WriteCloser
	orders *gob.Encoder // writes to in
	out    io.Reader
	stderr firstBytes
	dir    string      // where the process leaves compiled code; "" if the cache cannot be written to
	idle   *time.Timer // ends the process if no other module comes; nil before the first module is done

	cache *codecache.Cache // the cache of this process
}

// firstBytes keeps the first 4 KiB that a process writes to its standard error, where Go explains a crash.
type firstBytes struct{ bytes.Buffer }

func (t *firstBytes) Write(b []byte) (int, error) {
	t.Buffer.Write(b[:min(len(b), max(0, 4096-t.Len()))])
	return len(b), nil
}

func startCompiler(cmd *exec.Cmd, cache *codecache.Cache) (*compiler, error) {
	p := &compiler{cmd: cmd, dir: cache.TempDir(), cache: cache}
	cmd.Stderr = &p.stderr
	if sysmem.ThreadShares().Tight {
		cmd.Env = append(cmd.Environ(), "GOMAXPROCS=1")
	}
	var err error
	if p.in, err = cmd.StdinPipe(); err == nil {
		p.out, err = cmd.StdoutPipe()
	}
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		cache.RemoveAll(p.dir)
		return nil, err
	}
	p.orders = gob.NewEncoder(p.in)
	return p, nil
}

// load makes the process load a module. Unless the reply is loaded, the process has ended.
func (p *compiler) load(ctx context.Context, o order, core []byte) (reply, error) {
	defer context.AfterFunc(ctx, func() { _ = p.cmd.Process.Kill() })() // an error means that it has already ended
	o.Dir = p.dir
	var got reply
	err := p.orders.Encode(o)
	if err == nil {
		_, err = p.in.Write(core)
	}
	if err == nil {
		got, err = p.readReply()
	}
	if err == nil && got == loaded {
		return loaded, nil
	}
	p.end()
	if err == nil {
		return got, nil
	}
	if why := firstLine(p.stderr.String()); why != "" {
		return 0, errors.New(why)
	}
	return 0, fmt.Errorf("its process ended with %s", p.cmd.ProcessState)
}

// readReply returns the next reply. It skips text, because a program that serves as its own compiler may print while its
// packages are initialized.
func (p *compiler) readReply() (reply, error) {
	for {
		var b [1]byte
		if _, err := io.ReadFull(p.out, b[:]); err != nil {
			return 0, err
		}
		if r := reply(b[0]); r >= loaded && r <= overTime {
			return r, nil
		}
	}
}

// killed reports whether a signal ended the process. Call it only after end.
func (p *compiler) killed() bool {
	state := p.cmd.ProcessState // nil if the system does not report how processes end
	return state != nil && !state.Exited()
}

// lackedThreads reports whether the system has refused the process a thread. Call it only after end.
func (p *compiler) lackedThreads() bool {
	return bytes.Contains(p.stderr.Bytes(), []byte("failed to create new OS thread"))
}

// end ends the process and removes what it left.
func (p *compiler) end() {
	// Both errors can be ignored: load has already reported what is wrong with the process.
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
	p.cache.RemoveAll(p.dir)
}
