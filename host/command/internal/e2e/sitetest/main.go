// Package sitetest is the harness of the tests that run the whole program. A Site is a folder with a configuration, in
// which a test runs commands and hosts as a user would.
package sitetest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/guesthand/guesthand/drivers/cfdriver/cftest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// BeMain makes the test binary run the command instead of the tests. So tests can start it like a user, and
// kill it.
const BeMain = "GUESTHAND_TEST_BE_MAIN"

// Main runs the tests of a subject, and exits.
func Main(tests testscript.TestingM) {
	guesthand := func() { command.Main(command.Options{}) }
	if os.Getenv(BeMain) != "" {
		guesthand()
	}
	// The tests' configurations refer to these variables. Parallel tests cannot set their own.
	for name, value := range map[string]string{"CLOUDFLARE_TOKEN": cftest.Token, "MISTAKES_TOKEN": "sesame",
		DatabasePasswordVariable: DatabasePassword} {
		if err := os.Setenv(name, value); err != nil {
			panic(err)
		}
	}
	// Most tests wait for leases and brokers, so run more of them in parallel than there are processors, unless
	// the command line sets -parallel.
	if err := flag.Set("test.parallel", strconv.Itoa(5*runtime.GOMAXPROCS(0))); err != nil {
		panic(err)
	}
	testscript.Main(suite{tests}, map[string]func(){"guesthand": guesthand})
}

// Root is the top of the repository. All tests run in the folder e2e, so that they share its testdata.
const Root = "../../../../"

// suite runs the tests, and ends what they share.
type suite struct{ tests testscript.TestingM }

func (s suite) Run() int {
	flag.Parse()
	if err := os.Chdir(filepath.Join(hosttest.Root(), "host/command/internal/e2e")); err != nil {
		panic(err)
	}
	status := pgtest.Run(s.tests)
	if err := removeRabbit(); err != nil {
		fmt.Println("FAIL: remove the RabbitMQ node:", err)
		return 1
	}
	return status
}
