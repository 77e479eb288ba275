package embeddeddriver_test

import (
	"bufio"
	"maps"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

func TestProducersPasswordChanges(t *testing.T) {
	t.Parallel()
	first := drivers.Settings{"dir": t.TempDir(), "listen": "127.0.0.1:0", "user": "me", "password": "first"}
	var source queuetest.Source
	source.Store(&first)
	opened, err := embeddeddriver.Kind.Open(t.Context(), first, drivers.OpenOptions{Source: &source, Logger: queuetest.Logger(t)})
	if err != nil {
		t.Fatal(err)
	}
	d := opened.(*embeddeddriver.Driver)
	defer closeAll(t, d)
	early := connect(t, d, nats.UserInfo("me", "first"))
	second := maps.Clone(first)
	second["password"] = "second"
	source.Store(&second)
	for login, want := range map[string]string{
		`"user":"me","pass":"second"`: "PONG", `"user":"me","pass":"first"`: "-ERR", `"user":"me","PASS":"first"`: "-ERR",
		`"user":"me"`: "-ERR", `"user":"host","pass":"second"`: "-ERR",
	} {
		answers := bufio.NewScanner(speakAs(t, d, `CONNECT {"verbose":false,"protocol":1,`+login+"}", "PING"))
		for answers.Scan() && strings.HasPrefix(answers.Text(), "INFO") {
		}
		if !strings.HasPrefix(answers.Text(), want) {
			t.Errorf("with %s, the answer is %q, %v; want %s", login, answers.Text(), answers.Err(), want)
		}
	}
	if err := early.Flush(); err != nil {
		t.Errorf("the connection from before the change: %v", err)
	}
}
