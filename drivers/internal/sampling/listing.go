package sampling

import (
	"sort"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// listingAge is how long a listing is used at most, if calls never pause.
const listingAge = 30 * time.Second

// listing is what a whole reading has found. The zero value has no letters.
type listing[L Letter[L]] struct {
	letters []L // by entry
	spool   *Spool
	dropped map[string]bool // entries that were removed since
	made    time.Time
}

// page returns at most limit letters after an entry, and no more once they have filled the room.
func (l *listing[L]) page(after string, limit, room int) (page []drivers.DeadLetter, err error) {
	i := sort.Search(len(l.letters), func(i int) bool { return l.entry(i) > after })
	for ; i < len(l.letters) && len(page) < limit; i++ {
		if room <= 0 && l.entry(i) != l.entry(i-1) { // the next page would skip a second letter with the same entry
			break
		}
		if l.dropped[l.entry(i)] {
			continue
		}
		whole, err := l.letters[i].Whole()
		if err != nil {
			return nil, err
		}
		page = append(page, whole.Contents())
		room -= whole.Contents().Size()
	}
	return page, nil
}

func (l *listing[L]) entry(i int) string { return l.letters[i].Contents().Entry }

// find returns the letter of an entry, or none.
func (l *listing[L]) find(entry string) []L {
	i := sort.Search(len(l.letters), func(i int) bool { return l.entry(i) >= entry })
	if i == len(l.letters) || l.entry(i) != entry || l.dropped[entry] {
		return nil
	}
	return l.letters[i : i+1]
}

func (l *listing[L]) withID(id string) (found []L) {
	for _, letter := range l.letters {
		if d := letter.Contents(); d.ID == id && !l.dropped[d.Entry] {
			found = append(found, letter)
		}
	}
	return found
}

func (l *listing[L]) drop(entry string) {
	if l.find(entry) == nil {
		return
	}
	if l.dropped == nil {
		l.dropped = map[string]bool{}
	}
	l.dropped[entry] = true
}

func (l *listing[L]) clear() {
	l.spool.close()
	*l = listing[L]{}
}
