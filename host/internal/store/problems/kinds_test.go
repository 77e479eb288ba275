package problems_test

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

var update = flag.Bool("update", false, "write the table of kinds in docs/reference/operating.md")

func TestManualHasTheTableOfKinds(t *testing.T) {
	const page, begin = "../../../../docs/reference/operating.md", "\n| kind |"
	want := begin + " severity | who can fix it | what it means | it ends when |\n| --- | --- | --- | --- | --- |"
	for _, k := range problems.Kinds {
		want += fmt.Sprintf("\n| `%s` | %s | %s | %s | %s |", k.Name, k.Severity, k.Who, k.Means, k.Ends)
	}
	before, rest, _ := strings.Cut(string(checktest.Must(os.ReadFile(page))(t)), begin)
	table, after, _ := strings.Cut(rest, "\n\n")
	if *update {
		checktest.OK(t, "writing "+page, os.WriteFile(page, []byte(before+want+"\n\n"+after), 0o644))
	} else if begin+table != want {
		t.Errorf("%s is out of date; run: go test ./host/internal/store/problems -update", page)
	}
}

func TestSeverityDecidesTheOrder(t *testing.T) {
	of := func(kind problems.ProblemKind, text string, severity problems.Severity, owner, worker string) problems.Problem {
		p := problems.New(kind, "", "", text, time.Time{})
		p.Severity, p.Owner, p.Workers = severity, owner, []string{worker}
		return p
	}
	var got []string
	for _, p := range problems.ByUrgency([]problems.Problem{
		of(problems.Starting, "of an older host", "", "", "a"),
		of(problems.DeadLetter, "letters", problems.Ticket, "", "a"),
		of(problems.Broken, "a customer's", problems.Page, "acme", "a"),
		of(problems.Full, "worse elsewhere", problems.Ticket, "", "a"),
		of(problems.Full, "worse elsewhere", problems.Page, "", "b"),
		of("new", "of a newer host", "unknown", "", "a"),
		of(problems.BrokerAway, "of an older host", "", "", "a"),
	}) {
		got = append(got, fmt.Sprint(p.Severity, " ", p.Kind))
	}
	checktest.Equal(t, "the order", got, []string{"page broker", "page full", "ticket new", "ticket handler", "ticket dead", "note starting"})
}

func TestParseSeverity(t *testing.T) {
	checktest.Equal(t, "page", checktest.Must(problems.ParseSeverity("page"))(t), problems.Page)
	if _, err := problems.ParseSeverity("critical"); err == nil || !strings.Contains(err.Error(), "page, ticket or note") {
		t.Errorf("ParseSeverity(critical) = %v", err)
	}
}
