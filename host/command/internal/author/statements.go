package author

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// sqlCapability is the name of the capability whose calls go to a database.
const sqlCapability = "sql"

// rollBackHelp ends the help of the commands that have commitFlag.
const rollBackHelp = "\n\nA handler with the grant sql uses its real database. Its writes are rolled back after each message, unless you\n" +
	"add --commit."

func commitFlag(c *cobra.Command, commit *bool) {
	c.Flags().BoolVar(commit, "commit", false, "keep what the handler writes to its database")
}

// databaseUse is what a run has done with its database.
type databaseUse struct {
	Name string `json:"name"`
	// RolledBack is true if none of the run's writes were kept.
	RolledBack bool               `json:"rolled_back"`
	Statements []records.Exchange `json:"statements"`
	More       int                `json:"more"` // the number of statements beyond those in Statements
	asked      bool               // whether the user has asked for a commit with --commit
}

// maxShownStatements is the largest number of statements that the output shows for one run.
const maxShownStatements = 100

// statements is an engine.Observer that keeps the SQL statements of a run. It needs no lock, because a run makes one
// statement at a time.
type statements struct {
	engine.Observer
	calls []engine.OutsideCall
	more  int
}

// Called implements engine.Observer.
func (s *statements) Called(capability string, c *engine.OutsideCall, began time.Time, err error) {
	s.Observer.Called(capability, c, began, err)
	switch {
	case capability != sqlCapability || records.Incidental(c):
	case len(s.calls) == maxShownStatements:
		s.more++
	default:
		var answer engine.Answer
		if err != nil {
			answer.Error = err.Error()
		} else {
			answer = *c.Answer
		}
		s.calls = append(s.calls, engine.OutsideCall{Name: c.Name, Target: c.Target, Body: bytes.Clone(c.Body), Answer: &answer})
	}
}

// shown returns the statements without the handler's secrets.
func (s *statements) shown(h config.Handler) []records.Exchange {
	return records.Transcribe(engine.Record{Calls: s.calls}, h).Calls
}

// commitStatus says whether the run's writes were committed or rolled back, and why.
func (d *databaseUse) commitStatus() string {
	switch {
	case !d.asked:
		return "rolled back; --commit keeps the writes"
	case d.RolledBack:
		return "rolled back, because the run did not succeed"
	}
	return "what the handler has committed stays"
}

// shownLines is how many lines of a statement's answer the text output shows.
const shownLines = 4

func (d *databaseUse) print(w io.Writer) {
	for _, s := range d.Statements {
		lines := strings.Split(s.Error+s.Answer, "\n")
		if len(lines) > shownLines {
			lines = append(lines[:shownLines], "...")
		}
		fmt.Fprintf(w, "sql       %s\n", cli.Printable(s.Target))
		if s.Request != "" {
			fmt.Fprintf(w, "            %s\n", cli.Printable(s.Request))
		}
		mark := "->"
		for _, line := range lines {
			fmt.Fprintf(w, "            %2s %s\n", mark, cli.Printable(line))
			mark = ""
		}
	}
	if d.More > 0 {
		fmt.Fprintf(w, "sql       and %d more\n", d.More)
	}
	fmt.Fprintf(w, "database  %s: %s\n", d.Name, d.commitStatus())
}
