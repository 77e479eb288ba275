package author

import (
	"fmt"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

func TestSecretsOfAScript(t *testing.T) {
	for script, want := range map[string]string{
		`guesthand.secret("a.b") + secret('C') + vault.secret("other")`:                     "[a.b C] []",
		`new Stripe(process.env.STRIPE_KEY, process.env.REGION)`:                            "[] [STRIPE_KEY]",
		`process.env.A_KEY ?? "x"; process.env.B_KEY || "x"; process.env.C_KEY = "x"`:       "[] []",
		"os.environ[\"DB_PASSWORD\"]\nos.environ.get('A_KEY')\n# os.environ['B_KEY']":       "[] [DB_PASSWORD]",
		"// node_modules/a/index.js\nprocess.env.A_KEY\n// src/job.ts\nprocess.env.B_TOKEN": "[] [B_TOKEN]",
	} {
		checktest.Equal(t, script, fmt.Sprint(secretsOf([]byte(script))), want)
	}
}
