package python

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/base/usercache"
	script "github.com/guesthand/guesthand/host/internal/build"
)

const maxCompiled = 64 << 20 // bytes of code from one file

// compiler compiles source files as guest.PythonCompiler describes, and keeps the results for later builds. It is
// safe for concurrent use.
type compiler struct {
	cache  string // a folder; "": none
	module func() (*engine.Module, error)
	local  func() *localPython
}

// newCompiler returns a compiler that starts nothing until it is needed, and a function that ends it.
func newCompiler(ctx context.Context, e *engine.Engine) (*compiler, func(), error) {
	wasm, err := guest.PythonCompiler()
	if err != nil {
		return nil, nil, err
	}
	var module *engine.Module
	var local *localPython
	c := &compiler{cache: pythonCache(wasm)}
	c.module = sync.OnceValues(func() (_ *engine.Module, err error) {
		// A file can need more memory and time than a message usually does.
		module, err = e.Load(ctx, wasm, engine.Config{Job: "build", Memory: 512 << 20, Result: maxCompiled,
			Timeout: 5 * time.Minute, StartTimeout: time.Minute})
		if err != nil {
			return nil, err
		}
		return module, module.Start(ctx)
	})
	c.local = sync.OnceValue(func() *localPython {
		local = findLocalPython(ctx)
		return local
	})
	return c, func() {
		if module != nil {
			module.Close()
		}
		if local != nil {
			local.stop()
		}
	}, nil
}

// compile returns the imports and the code of a file. Only a file of an installed package may go to the author's own
// Python, so that a handler without packages builds to the same bytes on every machine.
func (c *compiler) compile(ctx context.Context, name string, source []byte, installed bool) ([]byte, error) {
	file := append([]byte(name+"\n"), source...)
	return c.cached(file, func() ([]byte, error) {
		if installed && c.local() != nil {
			if output := c.local().compile(file); len(output) > 0 {
				return output, nil
			}
		}
		module, err := c.module()
		if err != nil {
			return nil, err
		}
		call := &engine.Call{Input: engine.Input{Payload: file}}
		defer context.AfterFunc(ctx, func() { call.Stop(abi.Cancelled) })()
		r := module.Run(call)
		switch {
		case r.End.Cause != abi.Returned:
			return nil, fmt.Errorf("compile %s: %s", name, r.End.Text)
		case r.End.Word() != "success":
			return nil, errors.New(r.End.Text)
		}
		return r.Output, nil
	})
}

// cached returns what convert has made of this input in an earlier build, or calls it.
func (c *compiler) cached(input []byte, convert func() ([]byte, error)) ([]byte, error) {
	if c.cache == "" {
		return convert()
	}
	kept := filepath.Join(c.cache, fmt.Sprintf("%x", sha256.Sum256(input)))
	if output, err := os.ReadFile(kept); err == nil {
		return output, nil
	}
	output, err := convert()
	if err == nil {
		_ = script.ReplaceFile(kept, output) // without it, the next build only takes longer
	}
	return output, err
}

// pythonCache returns a folder for what this compiler has compiled, or "".
func pythonCache(compiler []byte) string {
	dir := usercache.Dir(fmt.Sprintf("python-%.8x", sha256.Sum256(compiler)))
	if dir == "" || os.MkdirAll(dir, 0o700) != nil {
		return ""
	}
	return dir
}

// localPython is the compiler's script in a CPython 3.13 of this machine, which is many times faster than the runtime.
// Whatever fails there goes to the runtime, which reports the error.
type localPython struct {
	mu   sync.Mutex
	in   io.Writer
	out  io.Reader
	stop func()
}

// findLocalPython returns nil if no program on the path suits.
func findLocalPython(ctx context.Context) *localPython {
	for _, program := range []string{"python3.13", "python3", "python"} {
		// With -I and -S, it runs nothing from the current folder or from installed packages.
		cmd := exec.CommandContext(ctx, program, "-I", "-S", "-c", guest.PythonCompilerScript())
		in, inErr := cmd.StdinPipe()
		out, outErr := cmd.StdoutPipe()
		if errors.Join(inErr, outErr) != nil || cmd.Start() != nil {
			continue
		}
		p := &localPython{in: in, out: out, stop: func() {
			_ = cmd.Process.Kill() // it may have ended
			_ = cmd.Wait()
		}}
		if len(p.compile([]byte("empty.py\n"))) > 0 {
			return p
		}
		p.stop()
	}
	return nil
}

// compile returns nothing after an error.
func (p *localPython) compile(file []byte) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	size := uint32(len(file))
	if _, err := p.in.Write(append(binary.BigEndian.AppendUint32(nil, size), file...)); err != nil {
		return nil
	}
	if binary.Read(p.out, binary.BigEndian, &size) != nil || size > maxCompiled {
		p.stop()
		return nil
	}
	output := make([]byte, size)
	if _, err := io.ReadFull(p.out, output); err != nil {
		return nil
	}
	return output
}
