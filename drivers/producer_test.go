package drivers_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
)

func TestCheckProducer(t *testing.T) {
	for names, want := range map[string]error{
		"Tenant Delay Priority Death Prior-Art Job Id Key Not-Before Max-Attempts Max-Delays Reply-To": nil,
		"Outcome Parent Follow-Ups Replays Prior Enqueued-At Death-Reason Death-Anything " +
			"Carried Tally Packed Encoding Unreadable": drivers.ErrInvalid,
	} {
		for name := range strings.FieldsSeq(names) {
			for _, name := range []string{"Guesthand-" + name, "guesthand-" + strings.ToUpper(name)} {
				if err := (drivers.Header{name: {"1"}}).CheckProducer(); !errors.Is(err, want) {
					t.Errorf("%s: %v", name, err)
				}
			}
		}
	}
}
