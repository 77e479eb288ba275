package python

import (
	"slices"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
)

// Constraints returns the requirements, such as "regex==2026.1.2", with which pip and uv install only versions that
// guesthand's builds can replace.
func Constraints() ([]string, error) {
	declared, err := adapted.Read(guest.Files, "python")
	if err != nil {
		return nil, err
	}
	var lines []string
	for _, c := range declared.Changes {
		if c.Kind != adapted.Library {
			continue
		}
		wheels, err := wheelsOf(c)
		if err != nil {
			return nil, err
		}
		w := wheels[len(wheels)-1]
		operator := "=="
		if c.AnyVersion { // an older version runs too, so a package may ask for it
			operator = "<="
		}
		lines = append(lines, w.main.name+operator+w.main.version)
		if w.main.name == "psycopg2" { // PyPI has its wheels under another name
			lines = append(lines, "psycopg2-binary"+operator+w.main.version)
		}
		if w.companion != nil {
			lines = append(lines, w.companion.name+operator+w.companion.version)
		}
	}
	slices.Sort(lines)
	return lines, nil
}
