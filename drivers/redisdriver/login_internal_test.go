package redisdriver

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// Callers look only at their own commands. Without an error there, a batch of settlements would count as done.
func TestRefusedLoginFailsEachCommand(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "requirepass first")
	d, err := Open(t.Context(), Options{URL: s.URL, Password: "first", NoWake: true})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Abandon()
	if err := d.rdb.ConfigSet(t.Context(), "requirepass", "second").Err(); err != nil {
		t.Fatal(err)
	}
	d.conns.CloseAll()
	cmds := []redis.Cmder{redis.NewStatusCmd(t.Context(), "ping"), redis.NewStatusCmd(t.Context(), "ping")}
	d.do(t.Context(), cmds...)
	for i, c := range cmds {
		if !redis.HasErrorPrefix(c.Err(), "WRONGPASS") {
			t.Errorf("command %d has the error %v, want WRONGPASS", i, c.Err())
		}
	}
}
