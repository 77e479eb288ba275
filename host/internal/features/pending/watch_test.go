package pending_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/pending"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

const base = "brokers.b.driver = 'memory'\nqueues.q.broker = 'b'\n"

func parse(text string) (*config.Config, error) {
	return config.Parse("config.toml", []byte(text), os.LookupEnv, []*drivers.Kind{&memdriver.Kind})
}

// watch opens the feature on a host "a", whose configuration is in running.
func watch(t *testing.T, running **config.Config, load func() (*config.Config, error)) (notes func() []problems.Problem) {
	part := checktest.Must(pending.Feature.Open(t.Context(),
		&feature.Site{Name: "a", Config: func() *config.Config { return *running }}))(t)
	part.Value.(*pending.Watch).Compare(load)
	return part.Notes
}

func TestComparisonIsReused(t *testing.T) {
	for takes, rest := range map[time.Duration]time.Duration{10 * time.Millisecond: 200 * time.Millisecond, time.Second: 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			running, loads := checktest.Must(parse(base))(t), 0
			notes := watch(t, &running, func() (*config.Config, error) {
				loads++
				time.Sleep(takes)
				return parse("drain = 1\n" + base)
			})
			notes()[0].Text = "changed by the caller"
			time.Sleep(rest - 1)
			want := problems.New(problems.Pending, "", "", "a change of drain is not in force yet; run guesthand reload", time.Time{})
			want.Workers = []string{"a"}
			checktest.Equal(t, "the notes", notes(), []problems.Problem{want})
			checktest.Equal(t, "the loads within the rest", loads, 1)
			time.Sleep(time.Nanosecond)
			notes()
			checktest.Equal(t, "the loads after the rest", loads, 2)
			running = checktest.Must(parse("drain = 1\n" + base))(t)
			checktest.Equal(t, "the notes at once after a reload", len(notes()), 0)
		})
	}
}

func TestPlacesThatANoteNames(t *testing.T) {
	running := checktest.Must(parse(base))(t)
	var ten []config.Issue
	for _, key := range strings.Fields("a a b c d e f g h i j") {
		ten = append(ten, config.Issue{Key: key})
	}
	for want, err := range map[string]error{
		"(its file or .env)": os.ErrPermission, "(a, b, c, d, e, f, g, h, i, j)": &config.Error{Issues: ten},
	} {
		if got := watch(t, &running, func() (*config.Config, error) { return nil, err })(); len(got) != 1 ||
			!strings.Contains(got[0].Text, want) {
			t.Errorf("the notes are %v, want one with %s", got, want)
		}
	}
}

func TestOnlyARegularFileIsReadAgain(t *testing.T) {
	running := checktest.Must(parse(base))(t)
	running.File = t.TempDir()
	checktest.Equal(t, "the notes", watch(t, &running, func() (*config.Config, error) { return nil, os.ErrClosed })(), nil)
}

func TestChangedSecretsOfSidecars(t *testing.T) {
	featuretest.Run(t, "trust_sidecars = true", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		write := func(name, text string) {
			path, old := filepath.Join(a.Config().Plugins, name), time.Now().Add(-time.Minute)
			checktest.OK(t, "writing "+name, errors.Join(os.WriteFile(path, []byte(text), 0o600), os.Chtimes(path, old, old)))
		}
		write("secret", "the first value")
		for _, job := range []string{"job", "effects"} {
			write(job+".toml", "secrets.KEY = 'file:secret'")
		}
		a.Stop()
		a = s.Start("a")
		featuretest.Of[pending.Watch](a).Compare(func() (*config.Config, error) { return a.Config(), nil })
		checktest.Equal(t, "the notes before", a.Features().Notes(), nil)
		write("secret", "the second value")
		checktest.Equal(t, "the note", a.Features().Notes()[0].Text,
			"a change of a secret of the sidecar effects.toml, a secret of the sidecar job.toml is not in force yet; run guesthand reload")
	})
}
