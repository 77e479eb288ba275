package operate

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/config/times"
)

// period is the flags --since and --until.
type period struct{ since, until string }

func (p *period) addFlags(c *cobra.Command, what string) {
	c.Flags().StringVar(&p.since, "since", "", "only "+what+" from this `time` on: "+times.Examples)
	c.Flags().StringVar(&p.until, "until", "", "only "+what+" before this `time`, written like --since")
}

// read returns the zero time for a flag that is not set. A time without a zone is local, like the times that the commands print.
func (p period) read(follows bool) (since, until time.Time, err error) {
	now := time.Now()
	one := func(name, text string) time.Time {
		if text == "" || err != nil {
			return time.Time{}
		}
		t, bad := times.Read(text, now)
		if bad != nil {
			err = fmt.Errorf("%s: %w", name, bad)
		}
		if year := min(max(t.Year(), 1970), 2261); year != t.Year() { // the ledger counts nanoseconds in 64 bits
			return time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
		}
		return t
	}
	since, until = one("since", p.since), one("until", p.until)
	switch {
	case err != nil:
	case follows && p.until != "":
		err = errors.New("--follow has no end, so it does not work with --until")
	case p.until != "" && !since.Before(until):
		err = fmt.Errorf("--since %s is not before --until %s; for one day, name the next as its end", cli.Clock(since), cli.Clock(until))
	default:
		return since, until, nil
	}
	return since, until, cli.Fail(cli.ExitUsage, "", err)
}
