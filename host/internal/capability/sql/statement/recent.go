package statement

import (
	"hash/maphash"
	"strings"
	"sync/atomic"
)

// maxRecent is the length of the longest statement that is kept, in bytes.
const maxRecent = 4 << 10

// recent keeps statements with parameters, because a fresh driver sends the same ones for each message. A statement
// replaces the one whose hash leads to the same place.
var (
	recent     [512]atomic.Pointer[Statement]
	recentSeed = maphash.MakeSeed()
)

// Recall is Parse for a text that may have come before. The result is shared, so the caller must not change it.
func Recall(text string) *Statement {
	if len(text) > maxRecent || !strings.Contains(text, "$1") {
		return Parse(text)
	}
	place := &recent[maphash.String(recentSeed, text)%uint64(len(recent))]
	st := place.Load()
	if st == nil || st.Text != text {
		st = Parse(strings.Clone(text))
		st.shape = st.Shape(nil)
		place.Store(st)
	}
	return st
}
