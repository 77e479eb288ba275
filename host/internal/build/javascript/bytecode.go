package javascript

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/build"
)

// abi/guest/javascript/engine/bytecode.c reads these sections.
const (
	compileSection  = "guesthand.script.compile"
	bytecodeSection = "guesthand.script.bytecode"
)

// withBytecode returns the script with its bytecode, which the runtime compiles inside the sandbox without running any of it. If
// that fails, and not at a limit, the script stays as it is. Its start then parses the text, and reports a mistake.
func withBytecode(ctx context.Context, s guest.Script, r build.Request) (guest.Script, error) {
	code, err := build.Ask(ctx, r.Engine, withSection(s, compileSection, nil).Module(), r.Config)
	if build.AtLimit(err) {
		return s, fmt.Errorf("compile %s: %w", r.File, err)
	}
	if err != nil {
		r.Log.Debug("the module gets no bytecode", logkey.Error, err)
		return s, ctx.Err()
	}
	return withSection(s, bytecodeSection, append(binary.LittleEndian.AppendUint32(nil, uint32(len(s.Code))), code...)), nil
}

func withSection(s guest.Script, name string, content []byte) guest.Script {
	sections := map[string][]byte{name: content}
	maps.Copy(sections, s.Sections)
	s.Sections = sections
	return s
}
