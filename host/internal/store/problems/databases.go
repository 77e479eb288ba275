package problems

import "github.com/guesthand/guesthand/host/internal/config/resources"

// OfDatabases lists what stops or slows the handlers that have a database.
func OfDatabases(databases resources.Set) (all []Problem) {
	for _, db := range databases {
		state := db.State()
		for _, found := range state.Problems {
			p := New(Database, "", "", db.String()+" "+found.What, found.Since.UTC()) // the same problem, whatever the latest cause is
			p.Text += ": " + found.Cause
			p.Count = state.Waiting
			all = append(all, p)
		}
	}
	return all
}
