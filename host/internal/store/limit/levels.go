package limit

import (
	"sort"

	"github.com/guesthand/guesthand/drivers"
)

// rankOf returns the place of a level in a line. The rank before it is for lower levels when they have their turn.
func rankOf(l drivers.Level) int { return 2 * int(l) }

// upTo returns how many claims in the line have this rank or an earlier one.
func (g *group) upTo(rank int) int {
	return sort.Search(len(g.line), func(i int) bool { return g.line[i].rank > rank })
}

// linedUp returns how many have just this rank.
func (g *group) linedUp(rank int) int { return g.upTo(rank) - g.upTo(rank-1) }

// noteEntry counts a message that got room. After drivers.MaxAhead of one level, the first claim of a lower one goes
// before them. A claim is in only one line, so its rank can change here.
func (g *group) noteEntry(l drivers.Level) {
	at := g.upTo(rankOf(l))
	g.passed[l]++
	if at == len(g.line) || g.passed[l] < drivers.MaxAhead {
		return
	}
	g.passed[l] = 0
	c := g.line[at]
	g.quit(c)
	c.rank = rankOf(l) - 1
	g.join(c)
}
