package shipping

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
)

func TestNextOwnerOfANameHasLimitsOfItsOwn(t *testing.T) {
	const text = "[brokers.b]\ndriver = 'store'\n[queues.q]\nbroker = 'b'\n[store]\nhandlers = true\nkey = 'env:KEY'\n" +
		"[plans.basic]\nlimits = [{ cpu = '1s/1h' }]"
	env := func(string) (string, bool) { return "sixteen or more characters", true }
	c := checktest.Must(config.Parse("config.toml", []byte(text), env, []*drivers.Kind{{Name: "store", Values: true}}))(t)
	poolOf := func(job, id, earlier string, since int64) string {
		o := ownership.Owner{ID: id, Plan: "basic", Customer: "acme", Earlier: earlier, Since: time.Unix(since, 0)}
		return checktest.Must(resolverOf(job, o)(c, nil))(t).Handler.Limits[0].Pool
	}
	taken := poolOf("sync", "a", "eve", 1)
	checktest.Equal(t, "the pool of an owner that an older host has stored", poolOf("sync", "a", "", 1), "")
	checktest.Equal(t, "the pool after a removal and a deploy", poolOf("sync", "b", "eve", 1), taken)
	if next, other := poolOf("sync", "c", "eve", 2), poolOf("other", "d", "eve", 1); taken == "" || next == taken || other == taken {
		t.Errorf("the pools of two owners and of another job are %q, %q and %q, want different ones", taken, next, other)
	}
}
