package cfdriver_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/cfdriver"
	"github.com/guesthand/guesthand/drivers/cfdriver/cftest"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

func TestTokenChanges(t *testing.T) {
	t.Parallel()
	url := cftest.Start(t).URL
	settings := func(token string) *drivers.Settings {
		return &drivers.Settings{"url": url, "account": cftest.Account, "token": token}
	}
	var source queuetest.Source
	source.Store(settings(cftest.Token))
	d, err := cfdriver.Kind.Open(t.Context(), source.Current(), drivers.OpenOptions{Source: &source})
	if err != nil {
		t.Fatal(err)
	}
	defer queuetest.Close(t, d)
	for _, token := range []string{"another", cftest.Token} {
		source.Store(settings(token))
		if err := d.Ping(t.Context()); (err == nil) != (token == cftest.Token) {
			t.Errorf("Ping() with the token %s = %v", token, err)
		}
	}
}
