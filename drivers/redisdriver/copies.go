package redisdriver

import (
	"cmp"
	"context"
	"fmt"

	"github.com/redis/go-redis/v9"
)

var touchScript = load(drains, "touch")

// needsCopies reports whether replicas must have the call's changes before they are confirmed. If a failover undoes
// one of the other calls, such as a delivery or an acknowledgement, a message only runs again.
func (c *call) needsCopies() bool {
	switch c.script {
	case sendScript, sendSpareScript, requeueScript, buryScript, replayScript, dropScript, foundScript,
		kvPutScript, kvSpareScript, kvDeleteScript, kvClearScript, celerySendScript, celerySendSpareScript, resultsScript,
		chordCountScript:
		return true
	}
	return false
}

// doWithCopies sends the calls' commands and waits for the replicas, in one round trip. If too few of them answer, the
// calls fail although the primary has carried them out, as if their answers were lost.
func (d *Driver) doWithCopies(ctx context.Context, calls []*call, cmds []redis.Cmder) {
	limit := d.o.AnswerTimeout / 2
	touch := redis.NewCmd(ctx, "eval", touchScript.text(), 1, calls[0].keys[0]+":touch")
	wait := redis.NewIntCmd(ctx, "wait", d.o.Copies-1, max(1, limit.Milliseconds()))
	if err := d.copying.Do(ctx, func() error {
		d.do(ctx, append(cmds, touch, wait)...)
		return nil
	}); err != nil {
		for _, c := range cmds {
			c.SetErr(fmt.Errorf("other changes wait for replicas: %w", err))
		}
		return
	}
	err := cmp.Or(touch.Err(), wait.Err())
	switch has := 1 + int(wait.Val()); {
	case err != nil:
		err = fmt.Errorf("wait for replicas: %v", err) // not wrapped: the server has not refused the calls themselves
	case has < d.o.Copies:
		err = fmt.Errorf("only %d of %d servers have the change after %s: start the replicas, or lower copies",
			has, d.o.Copies, limit)
	default:
		return
	}
	for _, c := range calls {
		if c.needsCopies() && c.cmd.Err() == nil {
			c.cmd.SetErr(err)
		}
	}
}
