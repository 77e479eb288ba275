package plugindir

import (
	"errors"

	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
)

// A file that was cut off just before its data is still a valid module. The engine recognises that by the code, unless there is
// little of it. So the directory also remembers what each small module looks like without its data.

// maxSmall is the size up to which a module's code counts as small, in bytes.
const maxSmall = 64 << 10

var errCutOff = errors.New("the file is the serving module without its data, so it is incomplete: copy it again")

// digestIfCut returns the digest of a small module up to its data, or "".
func digestIfCut(module []byte) string {
	if before := wasmsection.BeforeData(module); len(before) <= maxSmall {
		return digestOf(before)
	}
	return ""
}
