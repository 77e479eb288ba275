package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/saved"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// secretFlags name secrets. No flag takes a value, because other users of a machine can read command lines.
type secretFlags struct{ variables, files []string }

func (f *secretFlags) add(c *cobra.Command) {
	c.Flags().StringArrayVar(&f.variables, "secret", nil, "set the secret `NAME` to the environment variable of that name; can be repeated")
	c.Flags().StringArrayVar(&f.files, "secret-file", nil, "set a secret to the text in a file, as `NAME=PATH`; - is standard input; can be repeated")
}

var secretLimit = bounded.Limit{Bytes: shipping.MaxSecretBytes, Of: "the secrets of a handler"}

// read returns the secrets that the flags name.
func (f secretFlags) read(input io.Reader) (config.Secrets, error) {
	all := config.Secrets{}
	for _, name := range f.variables {
		if strings.Contains(name, "=") {
			return nil, errors.New("--secret takes only a name, because other users can read command lines; " +
				"put the value into the environment variable of that name, or use --secret-file NAME=PATH")
		}
		value, ok := os.LookupEnv(name)
		if !ok {
			return nil, fmt.Errorf("--secret: the environment variable %s is not set; export it, or use --secret-file NAME=PATH", name)
		}
		all[name] = value
	}
	readInput := false
	for _, pair := range f.files {
		name, file, ok := strings.Cut(pair, "=")
		if !ok {
			return nil, errors.New("--secret-file takes NAME=PATH, such as API_KEY=key.txt")
		}
		if _, twice := all[name]; twice {
			return nil, fmt.Errorf("the secret %s is given twice", name)
		}
		if file == "-" && readInput {
			return nil, errors.New("--secret-file: only one secret can come from standard input")
		}
		readInput = readInput || file == "-"
		text, err := readSecret(file, input)
		if err != nil {
			return nil, fmt.Errorf("--secret-file: %w", err)
		}
		all[name] = text
	}
	return all, shipping.SecretChange{Set: all}.Validate()
}

// readSecret returns the text of a file without the white space around it. A key in PEM keeps its last line end, without
// which OpenSSH refuses it.
func readSecret(file string, input io.Reader) (secret string, err error) {
	var text []byte
	if file == "-" {
		file = "standard input"
		text, err = secretLimit.ReadAll(input, file)
	} else {
		text, err = secretLimit.Read(file)
	}
	if err != nil {
		return "", err
	}
	if text, err = saved.Lines(text); err != nil {
		return "", fmt.Errorf("%s %w; if it is a binary file, encode it in Base64, and decode that in the handler", file, err)
	}
	secret = strings.TrimSpace(string(text))
	if strings.Contains(secret, "\n-----END ") && strings.HasSuffix(secret, "-----") {
		secret += "\n"
	}
	return secret, nil
}

// NewSecrets returns the command `secrets`.
func NewSecrets(g *cli.Globals) *cobra.Command {
	var f secretFlags
	var change shipping.SecretChange
	var timeout string
	c := &cobra.Command{
		Use: "secrets JOB", Short: "List or replace the secrets of a plan's handler",
		Args: cobra.ExactArgs(1), ValidArgsFunction: completeJob(g),
		Long: "List the names of the secrets of a handler that was deployed with --plan. Their values are never shown.\n" +
			"With flags, first replace or delete some of them, and wait until all hosts have followed. That makes no new\n" +
			"version, and no rollback undoes it.",
		Example: "  guesthand secrets acme-sync\n  API_KEY=... guesthand secrets acme-sync --secret API_KEY --delete OLD_KEY",
		RunE: func(c *cobra.Command, args []string) (err error) {
			if change.Set, err = f.read(c.InOrStdin()); err != nil {
				return cli.Fail(cli.ExitUsage, "", err)
			}
			return withRollout(c.Context(), g, args[0], timeout, func(ctx context.Context, r *rollout) error {
				if err := r.changeSecrets(ctx, change); err != nil {
					return err
				}
				return printSecrets(c.OutOrStdout(), g.JSON, r.seen)
			})
		},
	}
	f.add(c)
	c.Flags().StringArrayVar(&change.Delete, "delete", nil, "delete the secret `NAME`; can be repeated")
	c.Flags().StringVar(&timeout, "timeout", changeTimeout, "the longest `duration` to wait")
	return c
}

// changeSecrets makes a change, which may be empty, and reads the job's state into r.seen.
func (r *rollout) changeSecrets(ctx context.Context, c shipping.SecretChange) (err error) {
	if len(c.Set)+len(c.Delete) == 0 {
		r.seen, err = versionsOf(ctx, r.client, r.job)
		return err
	}
	done, err := r.client.Shipping().ChangeSecrets(ctx, r.job, c)
	if err != nil {
		return r.explain(ctx, err)
	}
	return r.awaitHosts(ctx, done.Version)
}

// listedSecrets is what `secrets` prints with --json.
type listedSecrets struct {
	Job     string               `json:"job"`
	Secrets []string             `json:"secrets"`
	Hosts   []shipping.HostState `json:"hosts"`
}

func printSecrets(out io.Writer, asJSON bool, all shipping.Versions) error {
	if all.Plan == "" {
		return cli.Fail(cli.ExitNotFine, "the secrets of other handlers are set in config.toml", fmt.Errorf("%s is not a handler of a plan", all.Job))
	}
	if asJSON {
		return cli.JSONLine(out, listedSecrets{all.Job, append([]string{}, all.Secrets...), all.Hosts})
	}
	for _, name := range all.Secrets {
		if _, err := fmt.Fprintln(out, cli.Printable(name)); err != nil {
			return err
		}
	}
	return nil
}
