package followup_test

import (
	"os"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// With plans, the header Customer names a customer by default. A follow-up message without it would escape that customer's erasure.
func TestFollowUpKeepsTheCustomerOfTheDefaultHeader(t *testing.T) {
	s := stagetest.New(t, "[handlers.job]\nsend = ['q']", "")
	const withPlans = `
brokers.b.driver = "store"
queues.q = { broker = "b", fair = "header:Tenant" }
store = { handlers = true, key = "env:KEY" }
plans.basic = {}`
	t.Setenv("KEY", "sixteen or more characters")
	parent := func(h drivers.Header) string {
		a := s.Attempt(drivers.Delivery{Headers: h})
		a.Handler.SendAsCustomer = true
		return headers(afterRun(a, engine.Result{End: success, Sends: sends("job")}), "Customer")
	}
	s.Config = checktest.Must(config.Parse("config.toml", []byte(withPlans), os.LookupEnv, []*drivers.Kind{{Name: "store", Values: true, Fair: true}}))(t)
	checktest.Equal(t, "the customer after a parent with only the default header", parent(drivers.Header{"Customer": {"acme"}}), "acme")
	checktest.Equal(t, "the customer after a parent with the queue's header too",
		parent(drivers.Header{"Customer": {"acme"}, "Tenant": {"globex"}}), "globex")
}
