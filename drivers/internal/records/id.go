package records

import (
	"github.com/google/uuid"

	"github.com/guesthand/guesthand/drivers"
)

// NewID returns a UUIDv7, for a message without an id.
func NewID() string {
	id, err := uuid.NewV7()
	if err != nil {
		id = uuid.New() // random; it panics only if the system has no source of randomness
	}
	return id.String()
}

// Outgoing is m.Outgoing with a new id. It makes that id only if the message may need it.
func Outgoing(m drivers.Message) (drivers.Message, error) {
	if m.ID != "" {
		return m.Outgoing("")
	}
	return m.Outgoing(NewID())
}
