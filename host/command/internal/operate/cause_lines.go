package operate

import (
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// linesText says at which lines each version has failed with a cause. It returns "" if the cause's text shows the only line.
func linesText(c causes.Cause) string {
	var versions []string
	for _, v := range c.Versions {
		var lines []string
		for _, n := range v.Lines {
			lines = append(lines, strconv.Itoa(n))
		}
		if len(c.Versions) == 1 && len(lines) == 1 && strings.Contains(c.Text, ":"+lines[0]) {
			return ""
		}
		text := "line"
		if len(lines) > 1 {
			text += "s"
		}
		text += " " + strings.Join(lines, ", ")
		if v.Truncated {
			text += " and others"
		}
		text += " in version " + cli.Short(v.Digest)
		if v.MoreLines {
			text += ", which fails at more lines than the one before"
		}
		versions = append(versions, text)
	}
	return strings.Join(versions, "; ")
}
