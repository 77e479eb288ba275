package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
)

// Duration is a flag that takes the durations of the configuration.
type Duration time.Duration

// Set implements pflag.Value.
func (d *Duration) Set(text string) error {
	v, err := config.ParseDuration(text)
	*d = Duration(v)
	return err
}

func (d *Duration) String() string {
	if *d == 0 {
		return "0" // which the help does not show as a default
	}
	return time.Duration(*d).String()
}

// Type implements pflag.Value.
func (*Duration) Type() string { return "duration" }

// Positive parses the duration in a flag. It must be more than 0.
func Positive(flag, value string) (time.Duration, error) {
	d, err := config.ParseDuration(value)
	if err == nil && d <= 0 {
		err = fmt.Errorf("%q must be more than 0; write 500ms, 10s, 5m, 2h or 1d", value)
	}
	if err != nil {
		return 0, Fail(ExitUsage, "", fmt.Errorf("%s: %w", flag, err))
	}
	return d, nil
}

// ReadHeaders parses the values of --header, which look like NAME=VALUE.
func ReadHeaders(args []string) (drivers.Header, error) {
	h := drivers.Header{}
	for _, a := range args {
		name, value, ok := strings.Cut(a, "=")
		if !ok || name == "" {
			return nil, Fail(ExitUsage, "", fmt.Errorf("header %q: write it as NAME=VALUE", a))
		}
		h[name] = append(h[name], value)
	}
	if err := h.Validate(); err != nil {
		return nil, Fail(ExitUsage, "", err)
	}
	return h, nil
}
