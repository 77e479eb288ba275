package lambda

import (
	"cmp"
	"context"
	"crypto/md5"
	"fmt"
	"sync"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// account stands for the account in ARNs.
const account = "000000000000"

func region() string { return cmp.Or(guesthand.Config("AWS_REGION"), "us-east-1") }

// invocation is the context of one message. It has a deadline but no timer: the host ends the run at that time, and a
// timer would fire during the long sleep of a durable run.
type invocation struct {
	f      *function
	once   sync.Once
	made   context.Context
	cancel context.CancelFunc
}

// context makes the real context when the handler first needs it.
func (c *invocation) context() context.Context {
	c.once.Do(func() {
		c.made, c.cancel = context.WithCancel(c.f.base)
		if c.f.identify != nil {
			job, _ := guesthand.Attribute("job")
			c.made = c.f.identify(c.made, requestID(), "arn:aws:lambda:"+region()+":"+account+":function:"+job)
		}
	})
	return c.made
}

func (c *invocation) Deadline() (time.Time, bool) { return time.Now().Add(guesthand.Remaining()), true }
func (c *invocation) Done() <-chan struct{}       { return c.context().Done() }
func (c *invocation) Err() error                  { return c.context().Err() }
func (c *invocation) Value(key any) any           { return c.context().Value(key) }

func (c *invocation) end() {
	if c.cancel != nil {
		c.cancel()
	}
}

// requestID has the form of a UUID, and differs for each attempt.
func requestID() string {
	id, _ := guesthand.Attribute("id")
	attempt, _ := guesthand.Attribute("attempt")
	sum := md5.Sum([]byte(id + "/" + attempt))
	hex := fmt.Sprintf("%x", sum)
	return hex[:8] + "-" + hex[8:12] + "-4" + hex[13:16] + "-8" + hex[17:20] + "-" + hex[20:]
}
