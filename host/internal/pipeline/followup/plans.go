package followup

import (
	"errors"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/pipeline/followup/onetask"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// checkPlan refuses a follow-up message by which a handler of a plan would reach or overtake other customers. A whole queue in
// the plan's send stands for the handlers of the sender's customer. Any other job must be named there.
func checkPlan(a *stage.Attempt, to *config.Queue, m *drivers.Message) error {
	h := a.Handler
	if h.Plan == "" {
		return nil
	}
	named := slices.DeleteFunc(slices.Clone(a.Queue.Host.Config().Plans[h.Plan].Handler.Send), func(place string) bool { return place == to.Name })
	switch {
	case slices.Contains(m.Headers[abi.HeaderPriority], drivers.High.String()):
		return errors.New("a handler of a plan cannot send with high priority")
	case a.Queue.Host.CustomerOf(to.Route(m.Job)) == h.Customer:
		return nil
	case slices.Contains(named, to.Name+"/"+m.Job):
		return onetask.Check(to, m, &config.Handler{Job: h.Job, Send: named})
	}
	return fmt.Errorf("the job %.100q is not a handler of the customer %s, and plan %s does not name it in send", m.Job, h.Customer, h.Plan)
}

// ownKey returns the key of a follow-up message for duplicate suppression. Several customers may send to one job of the operator,
// and one of them must not be able to suppress the messages of another.
func ownKey(a *stage.Attempt, key string) string {
	if a.Handler.Plan == "" || key == "" {
		return key
	}
	return drivers.Shorten(a.Handler.Customer + ":" + key)
}
