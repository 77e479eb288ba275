package followup_test

import (
	"fmt"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestFollowUpsOfAPlanStayWithTheirCustomer(t *testing.T) {
	s := stagetest.New(t, "customer = 'header:Customer'\n"+senders, `jobs = { alias = "theirs" }`)
	s.Config.Plans = map[string]config.Plan{"basic": {Handler: config.Handler{Send: []string{"q", "q/notify"}}}}
	s.Host.Customers = func(job string) string {
		return map[string]string{"mine": "acme", "alias": "acme", "theirs": "globex"}[job]
	}
	s.Host.Queues["q"].Info = drivers.Info{Caps: drivers.Caps{Keys: true, Priorities: true}}
	a := s.Attempt(drivers.Delivery{Headers: drivers.Header{"Customer": {"globex"}}})
	a.Handler.Plan = "basic"
	a.Handler.Customer = "acme"
	a.Handler.SendAsCustomer = true
	outbox := outboxOf(t, a)
	for _, tc := range []struct {
		message drivers.Message
		want    string
	}{
		{drivers.Message{Job: "mine"}, ""},
		{drivers.Message{Job: "notify", Headers: drivers.Header{abi.HeaderPriority: {"low"}}}, ""},
		{drivers.Message{Job: "theirs"}, "is not a handler of the customer acme"},
		{drivers.Message{Job: "alias"}, "is not a handler of the customer acme"},
		{drivers.Message{Job: "leaf"}, "plan basic does not name it"},
		{drivers.Message{Headers: drivers.Header{abi.HeaderCEType: {"theirs"}}}, "plan basic does not name it"},
		{drivers.Message{Job: "mine", Headers: drivers.Header{"Customer": {"globex"}}}, `needs the customer "acme"`},
		{drivers.Message{Job: "mine", Headers: drivers.Header{abi.HeaderPriority: {"high"}}}, "high priority"},
	} {
		expectError(t, fmt.Sprintf("Check(%+v)", tc.message), outbox.Check("q", &tc.message), tc.want)
	}
	asked := sends("notify")
	asked[0].Message.Key = "k"
	afterRun(a, engine.Result{End: success, Sends: asked})
	checktest.Equal(t, "the customer", headers(a, "Customer"), "acme")
	checktest.Equal(t, "the key", a.FollowUps[0].Key, "acme:k")
}
