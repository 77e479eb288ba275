package statement

import (
	"hash/maphash"
	"strings"
	"sync/atomic"
)

// maxRecent is the length of the longest statement that Recall caches, in bytes.
const maxRecent = 4 << 10

// recent caches parsed statements that have parameters, because the driver in a fresh instance sends the same
// statements for each message. A new statement replaces the cached one that has the same hash index.
var (
	recent     [512]atomic.Pointer[Statement]
	recentSeed = maphash.MakeSeed()
)

// Recall is like Parse, but uses a cache. The result may be shared, so the caller must not change it.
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
