package history

import (
	"context"
	"fmt"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
)

// CheckRoles compares the history's role with those of the handlers' databases. Through the same role, a handler could read and change
// the payloads and logs of all jobs. Another role that can read them gets a warning. If s is nil, CheckRoles compares only the URLs.
func CheckRoles(ctx context.Context, c *config.Config, s *pghistory.Store) (errs, warnings []string) {
	o, _ := OptionsOf(c)
	for _, r := range c.Resources {
		handlers := pghistory.Options{URL: r.Settings.Text("url"), Password: r.Settings.Text("password")}
		same, reads := pghistory.SameLogin(o, handlers), false
		if s != nil && !same {
			var err error
			if same, reads, err = s.CompareRole(ctx, handlers); err != nil {
				warnings = append(warnings, fmt.Sprintf("its role was not compared with that of %v: %v", r, err))
			}
		}
		switch {
		case same:
			errs = append(errs, fmt.Sprintf("it has the role of %v, so handlers could read and change the payloads and logs of all jobs; "+
				"give [history] a role of its own", r))
		case reads:
			warnings = append(warnings, fmt.Sprintf("the role of %v can read it, and so handlers can read the payloads and logs of all jobs; "+
				"take that right away, or put the history into another database", r))
		}
	}
	return errs, warnings
}
