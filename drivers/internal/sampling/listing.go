package sampling

import (
	"slices"
	"sort"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// listingAge is how long a listing is used at most, if calls never pause.
const listingAge = 30 * time.Second

// listing is what a whole reading has found. The zero value has no letters.
type listing struct {
	letters []drivers.DeadLetter // by entry; never changed, because callers have parts of it
	dropped map[string]bool      // entries that were removed since
	made    time.Time
}

// page returns at most limit letters after an entry.
func (l *listing) page(after string, limit int) []drivers.DeadLetter {
	if len(l.dropped) > 0 {
		l.letters = slices.DeleteFunc(slices.Clone(l.letters), func(d drivers.DeadLetter) bool { return l.dropped[d.Entry] })
		l.dropped = nil
	}
	rest := l.letters[sort.Search(len(l.letters), func(i int) bool { return l.letters[i].Entry > after }):]
	return slices.Clip(rest[:min(len(rest), limit)])
}

func (l *listing) find(entry string) (drivers.DeadLetter, bool) {
	i := sort.Search(len(l.letters), func(i int) bool { return l.letters[i].Entry >= entry })
	if i == len(l.letters) || l.letters[i].Entry != entry || l.dropped[entry] {
		return drivers.DeadLetter{}, false
	}
	return l.letters[i], true
}

func (l *listing) withID(id string) (found []drivers.DeadLetter) {
	for _, d := range l.letters {
		if d.ID == id && !l.dropped[d.Entry] {
			found = append(found, d)
		}
	}
	return found
}

func (l *listing) drop(entry string) {
	if _, found := l.find(entry); !found {
		return
	}
	if l.dropped == nil {
		l.dropped = map[string]bool{}
	}
	l.dropped[entry] = true
}
