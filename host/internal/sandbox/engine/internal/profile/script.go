package profile

import (
	"cmp"
	"context"
	"strconv"
	"strings"
)

// stackExport is the function with which an interpreter describes its script's calls. ABI.md has the format.
const stackExport = "guesthand_stack"

func (g *Guest) scriptStack(ctx context.Context) []Frame {
	address, err := g.describe.Call(ctx)
	if err != nil || len(address) != 1 { // the interpreter may have been changing its frames
		return []Frame{{Function: "(unreadable stack)"}}
	}
	return parseStack(g.memory().text(uint64(uint32(address[0]))))
}

func parseStack(text string) (frames []Frame) {
	for line := range strings.Lines(text) {
		line, whole := strings.CutSuffix(line, "\n")
		if !whole {
			break
		}
		fields := strings.Split(line, "\t")
		f := Frame{Function: cmp.Or(fields[0], "(anonymous)")}
		if len(fields) == 4 {
			f.File = fields[1]
			f.First, _ = strconv.Atoi(fields[2]) // 0 means unknown
			f.Line, _ = strconv.Atoi(fields[3])
			f.Package = packageOf(f.File)
			f.Own = f.Package == ""
		}
		frames = append(frames, f)
	}
	return frames
}

// packageOf returns the package of a file as `guesthand build` names it, or "" for the author's files.
func packageOf(file string) string {
	const npm = "node_modules/"
	if at := strings.LastIndex(file, npm); at >= 0 {
		parts := strings.SplitN(file[at+len(npm):], "/", 3)
		if len(parts) == 3 && strings.HasPrefix(parts[0], "@") {
			return parts[0] + "/" + parts[1]
		}
		if parts[0] == "src" { // a source map points out of its package, as those of Drizzle do
			return "(a package's sources)"
		}
		return parts[0]
	}
	switch {
	case strings.HasPrefix(file, "guesthand:"):
		return "guesthand"
	case strings.HasPrefix(file, "<frozen "):
		name, _, _ := strings.Cut(strings.TrimSuffix(file[len("<frozen "):], ">"), ".")
		return name
	case strings.HasPrefix(file, "/"):
		name, _, _ := strings.Cut(file[1:], "/")
		return strings.TrimSuffix(name, ".py")
	case strings.HasPrefix(file, "<"), !strings.Contains(file, "."):
		return "(generated code)"
	}
	return ""
}
