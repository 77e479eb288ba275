package rules_test

import (
	"regexp"
	"strings"
	"testing"
)

// promiseTests has the tests that try to break each promise about customers in SECURITY.md, by the promise's first words.
var promiseTests = map[string]string{
	"The handler gets no more than the plan allows": "MoreThanThePlanAllows KeysThatNoPlanAllows PlansKnowOnlyTheirOwnSecrets",
	"It sends only to its own customer's handlers":  "FollowUpsOfAPlanStayWithTheirCustomer FollowUpsBelongToTheCustomer",
	"If it was deployed for a named customer":       "MessageNeverRunsForAnotherCustomer SendThatNamesAnotherCustomer",
	"A [new customer]":                              "NewCustomerGetsNothingOfTheErasedOne SecondRemovalDoesNotUndoAnErasure",
	"A customer cannot undo its move":               "MovedCustomerHasOnePlan MoveDuringADeploy MoveDuringTheUploadOfADraft NameKeepsItsCustomer",
	"Its secrets are encrypted":                     "SecretStaysWithItsHandler TheNextHandlerOfANameInheritsNothing AnAnswerMasksSecrets",
	"A token for one customer gets":                 "NoRouteShowsACustomerOurMachines",
	"The [image of its memory]": "ChangedFileIsNotUsed ImageServesOnlyItsModuleSettingsAndGrants " +
		"ForgedBytecodeHarmsOnlyItsOwnHandler",
	"One customer gets only": "OneCustomerLeavesAQuarterOfTheSlots SendsAreRefusedOverAllHosts OneCustomerCannotFillTheRoomForModules " +
		"CustomerGetsOneLoad GreedyCustomerGivesWay LargestHolderLosesItsOldestResults LargestHolderLosesItsOldestRuns " +
		"LargeHandlersOfOneCustomerAreUnloaded",
	"Its dead letters have a bound":   "CustomersOldestLettersGiveWay GreedyCustomerDropsNoDay ErasureLeavesNoNameAndGivesNoNewShare",
	"One plan's customers never hold": "SlowPlansDoNotHoldUpAnother SlowDraftsOfOnePlanLeaveRoomForAnother",
	"A [draft]":                       "ADraftKeepsToTheLimitsOfItsCustomer ADraftChangesNothing SchedulesOfACustomersHandler",
	"Masking, stored values, decompression": "MaskingCountsForACustomer CustomersCallsAreBoundedAndCounted EndlessDecompressionEnds " +
		"PausedCustomerHasAnAllowanceForStarts LoadOfACustomersHandlerIsNotBilled",
	"[`customers erase`]":         "EraseDeletesAllOfOneCustomerOnAllHosts EraseWithAHostAway FollowUpInheritsItsCustomerForErasures",
	"A restore undoes no erasure": "RestoreOfStoppedHosts NoMessageRunsAgainstWhatARestoreHasTaken",
}

func TestPromisesAboutCustomersAreTested(t *testing.T) {
	defined := map[string]bool{}
	function := regexp.MustCompile(`(?m)^func Test(\w+)\(`)
	for _, file := range treeFiles(t) {
		if strings.HasPrefix(file, "host/") && strings.HasSuffix(file, "_test.go") {
			for _, m := range function.FindAllStringSubmatch(read(t, file), -1) {
				defined[m[1]] = true
			}
		}
	}
	_, section, _ := strings.Cut(read(t, "SECURITY.md"), "## What a plan promises")
	section, _, _ = strings.Cut(section, "\n## ")
	if got := strings.Count(section, "\n- "); got != len(promiseTests) {
		t.Errorf("SECURITY.md has %d promises about customers, but promiseTests has %d", got, len(promiseTests))
	}
	for promise, tests := range promiseTests {
		if !strings.Contains(section, "\n- "+promise) {
			t.Errorf("no promise in SECURITY.md begins with %q", promise)
		}
		for name := range strings.FieldsSeq(tests) {
			if !defined[name] {
				t.Errorf("the promise %q names Test%s, which does not exist", promise, name)
			}
		}
	}
}
