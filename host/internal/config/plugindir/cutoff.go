package plugindir

import (
	"errors"

	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// A file that was cut off just before its data is still a valid module, and some whole modules have no data either. So such a
// file may run, but may not replace a module that has data. Its code gives it away, unless there is little of it. So the
// directory also remembers what each small module looks like without its data.

// maxSmall is the size up to which a module's code counts as small, in bytes.
const maxSmall = 64 << 10

var errCutOff = errors.New("the file ends after its code, without its data, so it is incomplete: copy it again. " +
	"If the module really has no data, leave any custom section at its end, as the linker does without --strip-all")

// dataFacts describe the data section of a version. They are zero for a version that was recalled without its module.
type dataFacts struct {
	absent      bool
	digestIfCut string // of a small module up to its data, or ""
}

func dataFactsOf(module []byte) dataFacts {
	before := wasmsection.BeforeData(module)
	if len(before) > maxSmall {
		return dataFacts{}
	}
	return dataFacts{absent: before == nil, digestIfCut: digestOf(before)}
}

// isCutOff reports whether a module that is to replace this version seems to have lost its data.
func (s *source) isCutOff(module []byte, digest string) bool {
	if digest == "" || digest == s.digest || s.data.absent {
		return false
	}
	return digest == s.data.digestIfCut || rewrite.LacksData(module)
}
