package manual_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

// Two teams follow the page for teams, each in its repository and with its token.
func TestTeams(t *testing.T) {
	t.Parallel()
	const page = sitetest.Root + "docs/shipping/teams.md"
	operator := newReader(t)
	operator.dir = filepath.Join(operator.dir, "host")
	checktest.OK(t, "making the host's folder", os.Mkdir(operator.dir, 0o700))
	setup := section(t, page, "The operator's part")
	operator.follow(setup)
	// When the second team's turn comes, its job has failed once before.
	asMail := strings.NewReplacer("stock", "mail", "STOCK", "MAIL", "1 of 1 messages", "2 of 2 messages")
	operator.save("config.toml", asMail.Replace(regexp.MustCompile(`(?s)\[handlers\.stock\].*?\n\n`).FindString(setup)), true)
	operator.typeIn("echo MAIL_KEY=the-real-key-of-mail >> .env && guesthand reload", "")

	type team struct {
		*reader
		name, other string
		words       *strings.Replacer
	}
	teams := []team{{nil, "stock", "mail", strings.NewReplacer()}, {nil, "mail", "stock", asMail}}
	for i := range teams {
		teams[i].reader = &reader{t: t, dir: operator.dir, env: operator.env, ports: operator.ports}
		teams[i].follow(teams[i].words.Replace(section(t, page, "A team's repository")))
	}
	for i, own := range teams {
		other := teams[1-i]
		other.typeIn("guesthand send default "+other.name+" --payload '' --wait; guesthand dead list default --json | wc -l", "... 1")
		cause := "$(GUESTHAND_URL= guesthand dead list -c ../host/config.toml --by-cause | awk '/ " + other.name + " / { print $1 }')"

		own.printed = ""
		own.follow(own.words.Replace(section(t, page, "When a message fails")))
		if err := own.canary.Wait(); err != nil {
			t.Fatalf("the canary of %s ends with %v:\n%s", own.name, err, readFile(t, own.dir, "canary.log"))
		}
		own.follow(own.words.Replace(section(t, page, "The team's pipeline")))
		own.typeIn("guesthand runs && guesthand logs && guesthand dead list default && guesthand record "+own.name, "")
		if strings.Contains(own.printed, other.name) {
			t.Errorf("%s has heard of %s:\n%s", own.name, other.name, own.printed)
		}
		for _, command := range []string{"settings JOB", "record JOB", "replay $ID --job JOB", "compare " + own.name + ".wasm --job JOB",
			"deploy " + own.name + ".wasm --job JOB", "rollback JOB", "dead drop default --job JOB", "dead replay default --job JOB"} {
			own.typeIn("guesthand "+strings.ReplaceAll(command, "JOB", other.name), "... is limited to default/"+own.name+" ...")
		}
		own.typeIn("guesthand dead drop default --cause "+cause, "... has no such dead letters ...")
		other.typeIn("guesthand dead drop default --job "+other.name, "dropped 1 of 1")
		own.typeIn("! grep -rF \"$(sed -n s/"+strings.ToUpper(own.name)+"_KEY=//p ../host/.env)\" . && ! test -e data", "")
	}
}
