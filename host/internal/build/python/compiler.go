package python

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/saved"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

const maxCompiled = 64 << 20 // the most bytes of bytecode that one file may compile to

// compiler compiles source files to bytecode with guest.PythonCompiler, and caches the results for later builds. It is safe
// for concurrent use.
type compiler struct {
	cache    cache
	module   func() (*engine.Module, error)
	local    func() *localPython // returns nil if this machine has no suitable Python, or the build may not use it
	progress *build.Progress
}

// newCompiler returns a compiler, and a function that stops the compiler. The compiler starts its module and the machine's
// Python only when a file is not in the cache.
func newCompiler(ctx context.Context, r build.Request) (*compiler, func(), error) {
	wasm, err := guest.PythonCompiler()
	if err != nil {
		return nil, nil, err
	}
	var module *engine.Module
	var local *localPython
	c := &compiler{cache: openCache(wasm), progress: r.Progress}
	c.module = sync.OnceValues(func() (_ *engine.Module, err error) {
		// Compiling a large file needs more memory and time than a handler's default limits allow.
		module, err = r.Engine.Load(ctx, wasm, engine.Config{Job: "build", Memory: 512 << 20, Result: maxCompiled,
			Timeout: 5 * time.Minute, StartTimeout: time.Minute})
		if err != nil {
			return nil, err
		}
		return module, module.Start(ctx)
	})
	c.local = sync.OnceValue(func() *localPython {
		if r.Root == "" { // untrusted source stays in the sandbox
			local = findLocalPython(ctx)
		}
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

// compiled is the result of compileAll for one file.
type compiled struct {
	ok      bool     // whether the file is source code and was compiled
	imports []string // the names in the file's import statements
	err     error    // why the file cannot be compiled, such as a syntax error
}

// compileAll sets the code of all source modules, and shrinks large data files, several files at a time. installed says that
// the files belong to an installed package.
func (c *compiler) compileAll(ctx context.Context, modules []guest.PythonModule, installed bool) ([]compiled, error) {
	results := make([]compiled, len(modules))
	shrinks := readsPackedServices(modules)
	var group errgroup.Group
	group.SetLimit(min(runtime.GOMAXPROCS(0), 8))
	for i := range modules {
		m := &modules[i]
		group.Go(func() error {
			switch {
			case ctx.Err() != nil || m.Binary:
			case m.Name != "":
				if results[i] = c.compileModule(ctx, m, installed); build.AtLimit(results[i].err) {
					return results[i].err
				}
			case shrinks:
				return c.shrink(ctx, m)
			}
			return ctx.Err()
		})
	}
	return results, group.Wait()
}

// compileModule converts a module's source to UTF-8, and sets the module's code.
func (c *compiler) compileModule(ctx context.Context, m *guest.PythonModule, installed bool) compiled {
	source, encodingErr := saved.Text(m.Source)
	switch {
	case encodingErr == nil:
		m.Source = source
	case !errors.Is(encodingErr, saved.ErrNotUTF8): // a file that is not UTF-8 may declare its encoding to Python
		return compiled{err: fmt.Errorf("%s %w", m.File, encodingErr)}
	}
	c.progress.Step("compiling " + m.File)
	output, err := c.compile(ctx, m.File, m.Source, installed)
	if err != nil && encodingErr != nil {
		err = fmt.Errorf("%w; %s %w", err, m.File, encodingErr)
	}
	if err != nil {
		return compiled{err: err}
	}
	imports, code, _ := bytes.Cut(output, []byte("\n"))
	m.Code = code
	return compiled{ok: true, imports: strings.Fields(string(imports))}
}

// compile returns a line with a file's imports, followed by the file's bytecode. Only a file of an installed package may be
// compiled by the machine's own Python, so that a handler without packages builds to the same bytes on every machine.
func (c *compiler) compile(ctx context.Context, name string, source []byte, installed bool) ([]byte, error) {
	file := append([]byte(name+"\n"), source...)
	return c.cache.get(ctx, file, func() ([]byte, error) {
		if installed && c.local() != nil {
			output := c.local().compile(file)
			if len(output) > 0 {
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
		case r.End.Cause == abi.Timeout:
			return nil, fmt.Errorf("compile %s: %w", name, build.ErrTooSlow)
		case r.End.Cause != abi.Returned:
			return nil, fmt.Errorf("compile %s: %s", name, r.End.Text)
		case r.End.Word() != "success":
			return nil, errors.New(r.End.Text)
		}
		return r.Output, nil
	})
}

// localPython runs the compiler's script in a CPython 3.13 of this machine, which is many times faster than the interpreter
// in WebAssembly. A file that fails to compile there is compiled again in WebAssembly, which reports the error.
type localPython struct {
	mu   sync.Mutex
	in   io.Writer
	out  io.Reader
	stop func()
}

// findLocalPython starts the first suitable Python in PATH. It returns nil if there is none.
func findLocalPython(ctx context.Context) *localPython {
	for _, program := range []string{"python3.13", "python3", "python"} {
		// With -I and -S, Python runs no code from the current folder or from installed packages.
		cmd := exec.CommandContext(ctx, program, "-I", "-S", "-c", guest.PythonCompilerScript())
		in, inErr := cmd.StdinPipe()
		out, outErr := cmd.StdoutPipe()
		if errors.Join(inErr, outErr) != nil || cmd.Start() != nil {
			continue
		}
		p := &localPython{in: in, out: out, stop: func() {
			_ = cmd.Process.Kill() // the process may have ended already
			_ = cmd.Wait()
		}}
		if len(p.compile([]byte("empty.py\n"))) > 0 {
			return p
		}
		p.stop()
	}
	return nil
}

// compile sends a file to the process and returns the answer. Each is preceded by its length. After any error, compile
// returns an empty result.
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
