package builtin_test

import (
	"os"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge"
	"github.com/guesthand/guesthand/host/internal/pipeline/celeryresults"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/builtin"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestEachSettingBringsOneStage(t *testing.T) {
	const always = 4 // follow-up messages, Celery's revocations, records, and stored values
	site := stagetest.New(t, "", "")
	stages := builtin.New(builtin.Stores{Celery: celeryresults.New(nil), Merges: func(string) *merge.Store { return nil }}).With()
	checktest.Equal(t, "the stages of an ordinary message", stagetest.Needed(site.Attempt(drivers.Delivery{}), stages...), always)
	for setting, set := range map[string]func(*stage.Attempt){
		"durable":  func(a *stage.Attempt) { a.Handler.Durable = &config.Durable{} },
		"unique":   func(a *stage.Attempt) { a.Handler.Unique = &config.Merge{} },
		"debounce": func(a *stage.Attempt) { a.Handler.Debounce = &config.Merge{} },
		"sql":      func(a *stage.Attempt) { stagetest.Grant(a.Handler, "main") },
		"payloads": func(*stage.Attempt) { site.Config.Ledger.Payloads = 1 },
	} {
		a := site.Attempt(drivers.Delivery{})
		a.Handler = new(*a.Handler)
		site.Config.Ledger.Payloads = 0
		set(a)
		checktest.Equal(t, "the stages with "+setting, stagetest.Needed(a, stages...), always+1)
	}
}
