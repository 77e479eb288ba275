package profile

import (
	"bytes"
	"context"
	"fmt"

	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/crash"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// Guest reads the stacks of a module's instances.
type Guest struct {
	Outline *rewrite.Outline
	Names   []byte // the custom section "name"
	Shift   int    // the number of imports added before the module's own functions

	mod      api.Module   // the instance that has called the host last
	describe api.Function // its stackExport, or nil
	calls    []int        // its functions in progress, innermost first, counted without imports

	searched bool // for goTable
	goTable  *goTable
	named    map[int]Frame
}

// stopsAt notes where the guest has called the host.
func (g *Guest) stopsAt(mod api.Module, calls experimental.StackIterator) {
	if mod != g.mod {
		// A module that a script has loaded works for the script's current function.
		if describe := mod.ExportedFunction(stackExport); describe != nil || g.describe == nil {
			g.mod, g.describe = mod, describe
		}
	}
	if g.describe != nil {
		return
	}
	g.calls = g.calls[:0]
	calls.Next() // the host's function
	for calls.Next() {
		n := int(calls.Function().Definition().Index()) - g.Outline.ImportedFunctions - g.Shift
		if n >= 0 && n < g.Outline.Functions {
			g.calls = append(g.calls, n)
		}
	}
}

// stack returns the calls in progress, innermost first.
func (g *Guest) stack(ctx context.Context) []Frame {
	if g.mod == nil || g.mod.IsClosed() {
		return nil
	}
	if g.describe != nil {
		return g.scriptStack(ctx)
	}
	if !g.searched {
		g.searched = true
		g.goTable = findGoTable(bytes.Clone(g.memory())) // the table outlives the instance
	}
	if globals, ok := g.mod.(experimental.InternalModule); ok && g.goTable != nil && globals.NumGlobal() > 0 {
		return g.goTable.stack(g.memory(), globals.Global(0).Get(), g.calls)
	}
	frames := make([]Frame, len(g.calls))
	for i, n := range g.calls {
		frames[i] = g.name(n + g.Outline.ImportedFunctions)
	}
	return frames
}

func (g *Guest) memory() data {
	if g.Outline.Memory == nil {
		return nil
	}
	memory, _ := g.mod.Memory().Read(0, g.mod.Memory().Size()) // the range is right
	return memory
}

// name describes a function of a module in any other language. All that have a name count as the author's.
func (g *Guest) name(index int) Frame {
	if f, ok := g.named[index]; ok {
		return f
	}
	f := Frame{Function: crash.PlainName(rewrite.FunctionName(g.Names, uint32(index))), Own: true}
	if f.Function == "" {
		f = Frame{Function: fmt.Sprint("function ", index), Package: "(no names)"}
	}
	if g.named == nil {
		g.named = map[int]Frame{}
	}
	g.named[index] = f
	return f
}
