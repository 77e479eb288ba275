package operate

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// maxMemberBytes bounds the results and errors that a letter brings along, so that its file stays one that invoke can read.
const maxMemberBytes = 32 << 20

// Letter is a dead letter with all that a local run of it needs.
type Letter struct {
	drivers.DeadLetter
	Members []cohort.Member // of the cohort that it closes; nil if it closes none, or if they could not be read
}

type letterMembers struct {
	Members []cohort.Member `json:"members"`
}

// MarshalJSON adds the field members to the letter's own.
func (l Letter) MarshalJSON() ([]byte, error) {
	own, err := l.DeadLetter.MarshalJSON()
	if err != nil || l.Members == nil {
		return own, err
	}
	more, err := json.Marshal(letterMembers{l.Members})
	return append(append(bytes.TrimSuffix(own, []byte("}")), ','), bytes.TrimPrefix(more, []byte("{"))...), err
}

// UnmarshalJSON reads what MarshalJSON writes.
func (l *Letter) UnmarshalJSON(b []byte) error {
	var more letterMembers
	if err := json.Unmarshal(b, &more); err != nil {
		return err
	}
	l.Members = more.Members
	return l.DeadLetter.UnmarshalJSON(b)
}

// GetLetters returns the dead letters with an id or entry, oldest first. With members, closing messages have theirs. A letter is
// of use without them too, so a failure to read them is only a warning.
func GetLetters(ctx context.Context, g *cli.Globals, queue, id string, members bool) (all []Letter, err error) {
	err = withCohorts(ctx, g, func(s cohortService) error {
		d, err := s.Dead(ctx, queue)
		if err != nil {
			return err
		}
		letters, err := getDead(ctx, d, queue, id)
		for _, dead := range letters {
			l := Letter{DeadLetter: dead}
			if ended, closes := l.Headers.Get(abi.HeaderCohortEnd); closes && members {
				if l.Members, err = allMembers(ctx, s, ended); err != nil {
					fmt.Fprintf(os.Stderr, "warning: the members of its cohort are left out: %s\n", cli.Printable(err.Error()))
				}
				err = ctx.Err()
			}
			all = append(all, l)
		}
		return err
	})
	return all, err
}

// allMembers returns the members of the cohort that a closing message describes.
func allMembers(ctx context.Context, s cohortService, ended string) ([]cohort.Member, error) {
	var c cohort.Summary
	if err := json.Unmarshal([]byte(ended), &c); err != nil {
		return nil, fmt.Errorf("%s: %w", abi.HeaderCohortEnd, err)
	}
	all, size := []cohort.Member{}, 0
	for f := (host.MemberFilter{}); ; {
		part, err := s.Members(ctx, c.ID, f)
		if err != nil {
			return nil, err
		}
		for _, m := range part.Items {
			if size += len(m.Result) + len(m.Binary) + len(m.Error); size > maxMemberBytes {
				return nil, fmt.Errorf("they have over %d MiB; cohorts members %s --json lists them", maxMemberBytes>>20, c.ID)
			}
			m.Summary = "" // a handler does not get it
			all = append(all, m)
		}
		if f.From = part.Next; f.From == 0 {
			return all, nil
		}
	}
}
