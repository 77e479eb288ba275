package author

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/guesthand/guesthand/host/engine"
	script "github.com/guesthand/guesthand/host/internal/build"
)

// maxLeftOut is the number of files that the warning about a root names.
const maxLeftOut = 10

// confinedModule is scriptModule for other people's source. It builds from a copy of the folder how.root.
func confinedModule(ctx context.Context, e *engine.Engine, file string, how buildFlags) (wasm []byte, err error) {
	root, err := script.CopyRoot(ctx, how.root)
	if err != nil {
		return nil, fmt.Errorf("--root %s: %w", how.root, err)
	}
	defer func() { err = errors.Join(err, root.Remove()) }()
	if n := len(root.LeftOut); n > 0 && how.log != nil {
		how.log.Warn(fmt.Sprintf("--root leaves out special files, and links that lead to nothing inside it (%d): %s",
			n, strings.Join(root.LeftOut[:min(n, maxLeftOut)], ", ")))
	}
	inside := how
	inside.root, inside.include = root.Dir, make([]string, len(how.include))
	for i, path := range how.include {
		if inside.include[i], err = root.Named(path); err != nil {
			return nil, fmt.Errorf("--include: %w", err)
		}
	}
	if file, err = root.Named(file); err != nil {
		return nil, err
	}
	if wasm, err = scriptModule(ctx, e, file, inside); err != nil {
		return nil, errors.New(root.Original(err.Error()))
	}
	return wasm, nil
}
