//go:build wasip1

package guesthand

import (
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
)

// The import paths of this package and of the handler's module.
var sdkPath, modulePath = reflect.TypeFor[Message]().PkgPath(), mainModule()

func mainModule() string {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Path != "" {
		return info.Main.Path
	}
	return "main"
}

// frame is a place in the code.
type frame struct {
	function string // with its import path
	line     string // as in main.go:12
}

func (f frame) String() string { return f.function + " (" + f.line + ")" }

// in reports whether the function is in one of these packages, or below it.
func (f frame) in(paths ...string) bool {
	return slices.ContainsFunc(paths, func(path string) bool {
		rest, ok := strings.CutPrefix(f.function, path)
		return ok && (strings.HasPrefix(rest, ".") || strings.HasPrefix(rest, "/"))
	})
}

// own reports whether the code is the handler's own.
func (f frame) own() bool { return f.in("main", modulePath) && !f.in(sdkPath) }

// dependency reports whether the code is from another module. Paths of the standard library have no domain.
func (f frame) dependency() bool {
	domain, _, ok := strings.Cut(f.function, "/")
	return ok && strings.Contains(domain, ".") && !f.in(modulePath, sdkPath)
}

func frameOf(f func()) frame {
	function := runtime.FuncForPC(reflect.ValueOf(f).Pointer())
	file, line := function.FileLine(function.Entry())
	return frame{function.Name(), baseName(file) + ":" + strconv.Itoa(line)}
}

func baseName(file string) string { return file[strings.LastIndexByte(file, '/')+1:] }

// goroutine is what a stack trace says about one.
type goroutine struct {
	id     int
	parent int     // the id of the goroutine that has started it
	state  string  // such as "sleep" or "select"
	frames []frame // innermost first; the last one is the go statement
}

// maxStacks bounds the text of all stacks, in bytes. That is some hundreds of goroutines.
const maxStacks = 1 << 20

// goroutines returns all but the current one, the newest first. It is slow.
func goroutines() (all []goroutine) {
	buffer := make([]byte, min(runtime.NumGoroutine()*(8<<10), maxStacks))
	for _, stack := range strings.Split(asString(buffer[:runtime.Stack(buffer, true)]), "\n\n")[1:] {
		if g := parseStack(stack); len(g.frames) > 0 {
			all = append(all, g)
		}
	}
	slices.SortFunc(all, func(a, b goroutine) int { return b.id - a.id })
	return all
}

func parseStack(stack string) (g goroutine) {
	lines := strings.Split(stack, "\n")
	number, state, _ := strings.Cut(strings.TrimPrefix(lines[0], "goroutine "), " [")
	g.id, _ = strconv.Atoi(number) // 0 if the stack was cut off
	g.state, _, _ = strings.Cut(strings.TrimSuffix(state, "]:"), ",")
	for i := 2; i < len(lines); i++ {
		file, isFile := strings.CutPrefix(lines[i], "\t")
		if !isFile {
			continue
		}
		function, created := strings.CutPrefix(lines[i-1], "created by ")
		if created {
			g.parent, _ = strconv.Atoi(function[strings.LastIndexByte(function, ' ')+1:]) // 0 if the runtime has started it
			function, _, _ = strings.Cut(function, " ")
		} else {
			function = function[:max(0, strings.LastIndexByte(function, '('))]
		}
		line, _, _ := strings.Cut(baseName(file), " ")
		g.frames = append(g.frames, frame{function, line})
	}
	return g
}

// called returns the frames that the handler's own code has called. ok is false for a library's goroutine.
func (g goroutine) called() (frames []frame, ok bool) {
	i := slices.IndexFunc(g.frames, frame.own)
	return g.frames[:max(0, i)], i >= 0
}

// String says where the goroutine is and where it began. It prefers the handler's own code.
func (g goroutine) String() string {
	last := len(g.frames) - 1
	at := slices.IndexFunc(g.frames[:last], frame.own)
	if at < 0 {
		at = max(0, last-1)
	}
	return g.frames[at].String() + " begun at " + g.frames[last].line
}
