package cli

import (
	"slices"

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

// StandardKinds is the table of the drivers that come with guesthand. Error texts suggest the first one.
var StandardKinds = []*drivers.Kind{
	&embeddeddriver.Kind,
	&memdriver.Kind,
	&natsdriver.Kind,
	&rabbitdriver.Kind,
	&redisdriver.Kind,
	&pgdriver.Kind,
	&sqsdriver.Kind,
	&cfdriver.Kind,
}

// Kinds returns the drivers of this program: first the standard drivers, then the drivers that its main package has added.
func (g *Globals) Kinds() []*drivers.Kind {
	kinds := slices.Clone(StandardKinds)
	for _, added := range g.Drivers {
		if i := slices.IndexFunc(kinds, named(added.Name)); i >= 0 {
			kinds[i] = added
		} else {
			kinds = append(kinds, added)
		}
	}
	return kinds
}

// KindOf returns the driver of that name, or nil if the program has none.
func (g *Globals) KindOf(name string) *drivers.Kind {
	kinds := g.Kinds()
	if i := slices.IndexFunc(kinds, named(name)); i >= 0 {
		return kinds[i]
	}
	return nil
}

func named(name string) func(*drivers.Kind) bool {
	return func(kind *drivers.Kind) bool { return kind.Name == name }
}
