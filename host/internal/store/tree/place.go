// Package tree describes the messages that follow from one message, directly or not, and bounds their number.
//
// Each follow-up message carries its Place. Most runs pay for their messages from a share that their own message carries, which
// costs nothing. A run whose share is too small draws the rest from Counters. These never count more messages than the tree has,
// so a tree within its bound is never refused. Shares and counter each give at most the bound, so an endless tree ends before
// it has twice as many messages, and a chain without branches ends at the bound.
package tree

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// Header has a Place: its mark, and COUNTER:ROOM for each of its bounds, separated by spaces.
const Header = "Guesthand-Tree"

const (
	nameLength = 20
	// maxBounds is the most bounds of a message. It has one for each handler on its way whose send_total was tighter than all before.
	maxBounds = 8
)

// Place is a message's place in its tree.
type Place struct {
	// Mark identifies the message. If a producer sends an id twice, the follow-up messages of both sends have the same ids, but
	// different marks. Copies of a message have the same mark.
	Mark   string
	bounds []bound // the tightest last
}

// bound limits a tree, or the part of it that follows from one of its messages.
type bound struct {
	counter string
	room    int // the limit, less the messages that the runs on the way here have paid from their shares
}

// Name returns a digest of its arguments, for a mark or a run.
func Name(parts ...string) string {
	text := make([]byte, 0, 512)
	for _, part := range parts {
		text = append(append(strconv.AppendInt(text, int64(len(part)), 10), ':'), part...)
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:nameLength/2])
}

func validName(name string) bool {
	return len(name) == nameLength && strings.Trim(name, "0123456789abcdef") == ""
}

// PlaceOf reads a message's place. Producers may use the header's name, so it counts only beside a header that only hosts set.
func PlaceOf(h drivers.Header) (p Place, follows bool) {
	text, _ := h.Get(Header)
	fields := strings.Fields(text)
	fromHost := slices.ContainsFunc([]string{abi.HeaderParent, abi.HeaderFollowUps, abi.HeaderCohortEnd}, func(name string) bool {
		_, ok := h.Get(name)
		return ok
	})
	if !fromHost || len(fields) == 0 || len(fields) > 1+maxBounds || !validName(fields[0]) {
		return Place{}, false
	}
	p.Mark = fields[0]
	for _, field := range fields[1:] {
		counter, number, _ := strings.Cut(field, ":")
		room, err := strconv.Atoi(number)
		if err != nil || room < 0 || !validName(counter) {
			return Place{}, false
		}
		p.bounds = append(p.bounds, bound{counter, room})
	}
	return p, true
}

// String returns the value of Header.
func (p Place) String() string {
	text := p.Mark
	for _, b := range p.bounds {
		text += " " + b.counter + ":" + strconv.Itoa(b.room)
	}
	return text
}

// Within returns the place of a message from which at most total others may follow.
func (p Place) Within(total int) Place {
	if n := len(p.bounds); n > 0 && p.bounds[n-1].room <= total {
		return p
	}
	own := bound{Name(p.String()), total}
	p.bounds = append(slices.Clone(p.bounds[:min(len(p.bounds), maxBounds-1)]), own)
	return p
}

// Heir returns the place of one of a run's messages. suffix is what the message adds to the id of its parent.
func (p Place) Heir(suffix string) Place {
	p.Mark = Name(p.Mark, suffix)
	return p
}

// After returns the place of a run's messages, after the run has paid for some of them from its share.
func (p Place) After(paid int) Place {
	p.bounds = slices.Clone(p.bounds)
	for i := range p.bounds {
		p.bounds[i].room = max(0, p.bounds[i].room-paid)
	}
	return p
}
