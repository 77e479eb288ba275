package host_test

import (
	"encoding/json"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// Programs print these released types, and hosts send some of them to older hosts.
func TestFieldsOfTheHostStayOutOfJSON(t *testing.T) {
	for _, pair := range [][2]any{
		{engine.Result{Wrote: true}, engine.Result{}},
		{engine.RefusedError{Cause: startfail.Memory}, engine.RefusedError{}},
		{engine.StartError{Cause: startfail.Memory}, engine.StartError{}},
		{ledger.Filter{Tree: "oak", OrAlias: true}, ledger.Filter{}},
		{limit.Limit{Pool: "basic/acme"}, limit.Limit{}},
		{plugindir.Status{OwnFault: true}, plugindir.Status{}},
	} {
		got, err := json.Marshal(pair[0])
		if want, _ := json.Marshal(pair[1]); err != nil || string(got) != string(want) {
			t.Errorf("the JSON of a %T is %s (%v), want %s", pair[0], got, err, want)
		}
	}
}
