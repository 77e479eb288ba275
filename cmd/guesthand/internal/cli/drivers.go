package cli

import (
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/cfdriver"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/rabbitdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/sqsdriver"
)

// Kinds is the table of drivers: the only place that knows them all. Error texts suggest the first one.
var Kinds = []*drivers.Kind{
	&embeddeddriver.Kind,
	&memdriver.Kind,
	&natsdriver.Kind,
	&rabbitdriver.Kind,
	&redisdriver.Kind,
	&pgdriver.Kind,
	&sqsdriver.Kind,
	&cfdriver.Kind,
}

// KindOf returns the kind of that name, nil if there is none.
func KindOf(name string) *drivers.Kind {
	for _, k := range Kinds {
		if k.Name == name {
			return k
		}
	}
	return nil
}
