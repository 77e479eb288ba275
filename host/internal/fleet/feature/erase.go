package feature

import (
	"context"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// Leftovers reaches what a host keeps of jobs and messages outside its features.
type Leftovers struct {
	// Dead and Resume are those of host.Service.
	Dead   func(ctx context.Context, queue string) (drivers.DeadLetters, error)
	Resume func(context.Context, worker.Pause) error
	// EraseJournal deletes the journal of a dead letter, if it has one.
	EraseJournal func(ctx context.Context, queue string, l drivers.DeadLetter) error
	// ForgetCauses drops what this host has read of dead letters that may be a customer's.
	ForgetCauses func(customer string)
}
