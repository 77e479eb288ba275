package hoststores_test

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/features"
	"github.com/guesthand/guesthand/host/internal/features/history"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

var update = flag.Bool("update", false, "write the table in docs/reference/stores.md")

func TestMain(m *testing.M) { os.Exit(pgtest.Run(loopbacktest.Confine(m))) }

var columns = []string{"where", "bound and age", "when it is full", "an erasure", "a restore", "an import", "a new key", "an older host"}

func answersOf(s feature.Store) []string {
	var places []string
	if s.Bucket != "" {
		places = append(places, "`"+strings.TrimPrefix(s.Bucket, "guesthand")+"`")
	}
	if s.Elsewhere != "" {
		places = append(places, s.Elsewhere)
	}
	for _, f := range s.Files {
		places = append(places, "`DATA/"+f+"`")
	}
	older := s.Older.Says
	if s.Older.InUse != nil {
		older = "one that does not know it " + older + "; `status` reports that"
	} else if s.Older.Lacks != nil {
		older = "one that does not know it " + older
	}
	return []string{strings.Join(places, ", "), s.Bound, s.Full, s.Erasure.Says, s.Restore.Says, s.Import.Says, s.NewKey.Says, older}
}

func TestEachStoreHasAnAnswerForEachEvent(t *testing.T) {
	names := map[string]bool{}
	for _, s := range features.Stores() {
		if names[s.Name] || s.Name == "" || s.Manual == "" {
			t.Errorf("the store %q needs a name of its own, and a page of the manual", s.Name)
		}
		names[s.Name] = true
		for i, answer := range answersOf(s) {
			if answer == "" || answer == "nothing" {
				t.Errorf("the store %q does not answer %q; if the answer is nothing, give the reason", s.Name, columns[i])
			}
		}
	}
}

func TestManualHasTheTableOfStores(t *testing.T) {
	const page, begin = "../../../../docs/reference/stores.md", "\n| store |"
	want := fmt.Sprintf("%s %s |\n|%s\n", begin, strings.Join(columns, " | "), strings.Repeat(" --- |", len(columns)+1))
	for _, s := range features.Stores() {
		name := s.Name
		if s.Remedy != "" || s.Cache {
			name = "`" + name + "`"
		}
		want += fmt.Sprintf("| [%s](../%s) | %s |\n", name, s.Manual, strings.Join(answersOf(s), " | "))
	}
	text := string(checktest.Must(os.ReadFile(page))(t))
	head, _, _ := strings.Cut(text, begin)
	if *update {
		checktest.OK(t, "writing the page", os.WriteFile(page, []byte(head+want), 0o644))
	} else if text != head+want {
		t.Errorf("%s differs from the declarations; run: go test ./host/internal/fleet/hoststores -run Manual -update", page)
	}
}

func TestGaugesAreThoseOfTheDeclaredStores(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		var got, want []string
		for _, line := range s.Start("a").Scrape("guesthand_store_losing{") {
			_, name, _ := strings.Cut(line, `store="`)
			got = append(got, name[:strings.Index(name, `"`)])
		}
		for _, store := range features.Stores() {
			if (store.Remedy != "" || store.Cache) && store.Name != history.Key { // that has a gauge only with a database and a max
				want = append(want, store.Name)
			}
		}
		checktest.Equal(t, "the gauges", slices.Compact(slices.Sorted(slices.Values(got))), slices.Sorted(slices.Values(want)))
	})
}
