"""Known pitfalls of consensus protocols, each with the tests that guard against it.

The pitfalls come from papers, from other systems' source code, and from their bug reports. A test
is written as `file::test`, a transcript as `name.txt`, and an injected bug that the simulator must
detect as `bug name` (docs/extend/contributing.md).
"""

import ast
from functools import cache
from pathlib import Path

import pytest

from distinv.testing.simulator.injected_bugs import INJECTED_BUGS

TESTS = Path(__file__).parent

TRAPS: dict[str, tuple[str, ...]] = {
    "two candidates outbid each other forever": (
        "core/test_pitfalls.py::test_competing_nominees_do_not_outbid_each_other_forever",
        "core/elections/test_campaigns.py::test_voter_does_not_campaign_right_after_promising",
        "duelling-nominators.txt",
    ),
    "a returning bully deposes a healthy leader": (
        "core/test_pitfalls.py::test_restarted_server_with_the_highest_id_does_not_depose_the_leader",
        "core/elections/test_leadership_transfer.py::test_successor_is_not_told_to_campaign_until_it_has_caught_up",
        "transfer.txt",
    ),
    "the nominee's log is stale": (
        "core/membership/test_pitfalls_voters.py::test_nominee_with_a_stale_log_pulls_or_forfeits",
        "core/elections/test_campaigns.py::test_candidate_pulls_exactly_the_promised_log",
        "forfeit.txt",
        "conflicting-tail.txt",
    ),
    "a server that sends but cannot hear (or hears only some) keeps deposing the leader": (
        "core/test_pitfalls.py::test_server_that_cannot_receive_does_not_depose_the_leader",
        "core/test_pitfalls.py::test_partly_connected_server_does_not_depose_the_leader",
        "core/test_pitfalls.py::test_leader_that_cannot_receive_steps_down",
        "one-way-partition.txt",
    ),
    "leader alive, disk dead: heartbeats continue while the cluster hangs": (
        "core/test_pitfalls.py::test_leader_with_a_dead_disk_steps_down",
        "runtime/test_cluster.py::test_leader_with_hanging_disk_steps_down",
        "disk-stalled-leader.txt",
    ),
    "a candidate promised a high ballot, then was cut off: it rejects the healthy leader forever": (
        "core/test_pitfalls.py::test_leader_starts_a_higher_ballot_when_a_failed_candidate_returns",
        "core/test_pitfalls.py::test_leader_limits_how_often_it_starts_a_new_ballot_after_rejections",
        "cut-off-candidate.txt",
    ),
    "a follower commits or acknowledges a stale tail after an empty heartbeat": (
        "core/test_invariants.py::test_invariant_6_heartbeat_does_not_commit_stale_entries",
        "core/test_invariants.py::test_invariant_6_verified_index_restarts_at_zero_in_each_ballot",
        "stale-tail.txt",
    ),
    "a leader that crashed before its own sync leads again in the same ballot": (
        "core/test_invariants.py::test_invariant_1_leader_that_crashes_before_its_sync_uses_a_new_ballot",
        "core/test_invariants.py::test_invariant_1_candidate_uses_a_higher_ballot_after_a_restart",
        "bug ballot-forgotten",
        "durable-first.txt",
    ),
    "stale reads from a server that lags behind a shared log": ("bug read-without-barrier",),
    "a command is ordered after its revocation through another server": ("bug terms-ignored",),
    "a log service forgets records, and the servers do not notice": ("bug loss-unnoticed",),
    "stale reads from a deposed leader": (
        "core/test_reads.py::test_deposed_leader_serves_no_read",
        "core/test_reads.py::test_no_read_is_served_before_the_leaders_no_op_commits",
        "bug read-unconfirmed",
        "read-index-across-leaders.txt",
        "isolated-leader-late-write.txt",
    ),
    "a follower's word confirms a read although it is outdated or has no vote": (
        "core/test_witnesses.py::test_follower_stops_vouching_as_soon_as_it_promises_a_higher_ballot",
        "core/test_witnesses.py::test_witness_must_be_in_both_sets_while_the_voters_change",
        "bug stale-witness-trusted",
        "bug any-witness-suffices",
    ),
    "clock leases": (
        "core/test_pitfalls.py::test_paused_leader_serves_no_reads_after_it_is_replaced",
    ),
    "two voters, one dies": (
        "core/membership/test_pitfalls_voters.py::test_two_servers_form_one_voter_and_one_learner",
    ),
    "a follower truncates entries that match": (
        "core/test_invariants.py::test_invariant_8_matching_entries_are_not_truncated",
        "core/test_replication.py::test_acks_for_another_ballot_do_not_count",
        "core/test_durability.py::test_sync_from_before_a_truncation_does_not_make_new_entries_durable",
        "bug truncate-matching",
        "matching-entries.txt",
    ),
    "epoch recorded before the log is durable": (
        "core/test_pitfalls.py::test_promise_and_entries_become_durable_together",
        "core/test_invariants.py::test_invariant_2_new_ballot_and_its_entries_are_written_together",
        "bug commit-before-sync",
        "durable-first.txt",
    ),
    "fsync fails and the program continues": (
        "storage/test_journal_faults.py::test_failed_commit_is_never_retried",
        "runtime/test_cluster.py::test_failing_disk_stops_only_its_own_server",
    ),
    'a corrupt entry treated as "never received"': (
        "storage/test_journal_torn.py::test_any_flipped_bit_is_detected",
        "storage/test_journal_torn.py::test_corrupt_journal_is_rejected_and_left_unchanged",
        "storage/test_remains.py::test_server_keeps_its_id_only_with_its_true_promise_and_log",
        "runtime/data_dir/test_damaged_journal.py::test_server_that_may_have_lost_a_promise_waits_for_a_majority",
    ),
    "the log is compacted under a server that is installing a snapshot": (
        "server/store/test_retention.py::test_joiner_needs_one_snapshot_however_long_its_check_takes",
        "bug log-not-held",
        "bug log-trimmed-early",
    ),
    "a server that has rejoined is recognized by its name": (
        "core/membership/test_replaced.py::test_server_takes_over_the_vote_of_its_former_id",
        "bug former-id-ignored",
    ),
    "the elected server is far behind with applying the log": (
        "core/elections/test_leader_backlog.py::test_leader_with_a_backlog_yields_to_a_current_voter",
        "bug backlog-keeps-leadership",
    ),
    "the followers reach the leader, but not each other": (
        "server/membership/test_contacts.py::test_only_the_leader_is_not_ready_if_its_followers_cannot_meet",
        "bug cuts-unreported",
    ),
    "a server with a bad disk blames the others": (
        "server/store/test_repair.py::test_read_errors_of_a_receiver_do_not_mark_the_senders_as_damaged",
        "bug rejection-believed",
    ),
    "a data directory is copied, and two processes have one id": (
        "server/membership/test_identity_check.py::test_running_server_prevents_its_copy_from_starting",
        "server/membership/test_identity_check.py::test_running_duplicates_are_detected_when_partition_heals",
        "server/membership/test_duplicate_identity.py::test_duplicates_never_both_keep_running",
        "runtime/data_dir/test_copied_directory.py::test_server_does_not_start_on_a_copy_of_a_running_servers_directory",
        "bug twin-believed-alone",
    ),
    "a server returns with an empty disk under its old id": (
        "core/membership/test_pitfalls_voters.py::test_server_with_an_empty_disk_cannot_use_its_old_vote",
        "runtime/test_cluster_pitfalls.py::test_server_with_wiped_disk_returns_under_a_new_id",
        "core/membership/test_bootstrap.py::test_server_is_not_identified_until_its_id_is_durable",
    ),
    "results recorded on the leader only, at receipt, outside snapshots, or expired by a local "
    "clock": (
        "server/clients/test_client_handler.py::test_any_server_replies_to_an_applied_command",
        "inventory/test_session_commands.py::"
        "test_duplicate_command_only_returns_the_recorded_result",
        "inventory/test_session_commands.py::test_sessions_expire_on_entries_without_commands",
        "server/clients/test_client_handler.py::test_only_the_log_declares_a_session_expired",
        "bug expired-by-own-clock",
        "bug retry-applied-twice",
        "retry-across-leaders.txt",
    ),
    "the retried command is still in the old leader's log": (
        "client/routing/test_client_rerouting.py::test_command_applied_by_old_leader_is_not_applied_again",
        "retry-across-leaders.txt",
    ),
    "a forwarded command is reported as not applied, and takes effect later": (
        "server/clients/test_client_handler.py::test_new_leader_does_not_reject_a_command_that_it_forwarded_earlier",
        "server/clients/test_client_handler.py::test_follower_relays_the_leaders_rejection",
        "bug passed-on-and-denied",
    ),
    "an outcome depends on old rows that a server has not deleted yet": (
        "inventory/history/test_archiving.py::test_archived_things_are_gone_before_their_rows_are",
        "bug archived-but-visible",
        "bug keys-never-expire",
    ),
    'the retry limit hits and the caller is told "failed"': (
        "client/calls/test_client_outcome.py::test_unanswered_attempts_are_limited",
        "client/calls/test_client_outcome.py::test_one_unanswered_attempt_makes_the_outcome_unknown",
        "client/calls/test_client_outcome.py::test_outcome_unknown_carries_the_callers_key",
    ),
    "a joining voter stops the cluster": (
        "core/membership/test_pitfalls_voters.py::test_joining_server_does_not_stall_the_cluster",
        "core/test_invariants.py::test_invariant_5_learners_do_not_count",
        "core/membership/test_reconfiguration.py::test_lagging_learner_is_not_promoted",
        "one-becomes-three.txt",
    ),
    "a removed server disrupts": (
        "core/membership/test_reconfiguration.py::test_removed_server_does_not_disrupt_the_cluster",
        "core/membership/test_reconfiguration.py::test_removed_server_is_not_promoted_by_a_later_leader",
    ),
    "a change of voters races a change of leader": (
        "core/membership/test_reconfiguration.py::test_voter_swap_racing_a_leader_change_converges",
        "core/membership/test_reconfiguration.py::test_cluster_recovers_if_the_only_voter_crashes_during_a_voter_change",
        "core/membership/test_reconfiguration.py::test_at_most_one_voter_change_is_uncommitted_at_a_time",
        "bug old-set-forgotten",
        "swap-across-leaders.txt",
    ),
    "servers that missed a departure still need the departed server": (
        "core/membership/test_reconfiguration.py::test_cluster_survives_a_leader_crash_right_after_shrinking",
        "core/membership/test_reconfiguration.py::test_failover_works_even_if_a_new_voter_missed_its_promotion",
        "bug dismissed-too-early",
        "bug learner-promises-nothing",
    ),
    "one wrong clock makes everything expire": (
        "core/test_clocks.py::test_local_clock_is_not_trusted_if_a_majority_disagrees",
        "core/test_clocks.py::test_local_clock_is_not_trusted_if_the_only_responder_disagrees",
        "core/elections/test_leadership_transfer.py::test_leader_transfers_leadership_if_its_clock_is_wrong",
        "bug clock-believed",
    ),
    "eviction shrinks the cluster away": (
        "core/membership/test_reconfiguration.py::test_eviction_does_not_shrink_the_voter_set_below_three",
        "core/membership/test_reconfiguration.py::test_leader_does_not_change_the_voters_while_it_receives_no_messages",
        "bug silent-keeps-its-seat",
    ),
    "the only electable candidate waits for candidates that cannot win": (
        "core/elections/test_campaign_order.py::test_servers_whose_promises_are_lost_campaign_at_most_once",
        "core/elections/test_campaign_order.py::test_servers_whose_pulls_fail_campaign_at_most_once",
    ),
    "a server that runs an earlier release than the cluster applies another history": (
        "core/test_version_gate.py::test_new_entry_kind_waits_until_every_voter_supports_it",
        "core/test_version_gate.py::test_follower_stops_at_an_entry_of_a_newer_release",
        "inventory/test_session_commands.py::"
        "test_committed_command_from_a_later_release_stops_the_server",
        "server/clients/test_client_handler.py::test_command_unsupported_by_one_server_is_rejected",
    ),
    "the cluster switches to a plugin that a voter lacks": (
        "server/test_switch.py::test_rejection_names_the_voters_that_lack_the_plugin",
        "bug switch-unchecked",
    ),
    "a change of plugins is confirmed, and then lost with its leader": (
        "server/test_switch.py::test_deposed_leader_does_not_confirm_a_switch_that_looks_done",
        "bug switch-confirmed-early",
    ),
    "a server misses a change of plugins because it catches up from a snapshot": (
        "server/test_switch.py::test_new_server_gets_the_choice_from_a_snapshot",
        "bug snapshot-keeps-plugins",
    ),
    "a late message of the old multicast reaches the new one": ("bug multicasts-confused",),
    "fresh servers outvote an old one and roll its data back": (
        "core/membership/test_bootstrap.py::test_new_servers_form_no_cluster_if_a_leaderless_cluster_exists",
    ),
    "failed discovery makes every server its own cluster": (
        "core/membership/test_bootstrap.py::test_bootstrap_waits_for_the_expected_servers",
        "core/membership/test_bootstrap.py::test_server_never_helps_to_bootstrap_two_clusters",
        "server/test_engine_pitfalls.py::test_same_named_clusters_log_an_error_and_do_not_merge",
    ),
    "election finished, but the winner is already gone; no leader and no election": (
        "core/test_pitfalls.py::test_election_restarts_if_the_winner_crashes_after_the_promises",
        "core/test_pitfalls.py::test_watchdog_elects_a_leader_if_the_plugin_stays_silent",
        "bully-crash.txt",
        "ring-crash.txt",
    ),
    "snapshot and applied index not atomic": (
        "inventory/store/test_store_file.py::test_unflushed_entries_are_reapplied_after_a_crash",
    ),
    "a replica stops unnoticed, because the cluster forgets it": (
        "runtime/membership/test_copies.py::test_lost_copy_delays_no_compaction_and_outlasts_a_snapshot",
        "bug copy-forgotten",
        "bug copy-removed-early",
    ),
    "a promise too large for a datagram": (
        "core/membership/test_pitfalls_voters.py::test_largest_promise_fits_in_one_datagram",
    ),
    "clients stuck on a server that has no quorum": (
        "client/routing/test_client_leader.py::test_client_leaves_a_leaderless_server_without_waiting_for_a_timeout",
        "client/routing/test_client_leader.py::test_leader_without_quorum_raises_no_quorum",
        "server/clients/test_client_handler.py::test_read_without_quorum_fails_with_no_quorum",
    ),
    "forged or replayed datagrams": (
        "wire/test_seal.py::test_seal_detects_any_flipped_bit",
        "wire/test_seal.py::test_replay_window_matches_reference_model",
        "wire/test_handshake.py::test_replay_from_previous_boot_does_not_reset_the_link",
        "core/test_invariants.py::test_invariant_1_server_catches_up_with_a_huge_term_in_steps",
    ),
    "the slowest receiver stalls all others": (
        "core/test_replication.py::test_slow_follower_disk_does_not_delay_commits",
        "core/test_replication.py::test_crashed_follower_does_not_delay_commits",
        "multicast/test_group.py::test_straggler_does_not_delay_the_other_receivers",
    ),
    "all receivers that miss a multicast datagram request it at once": (
        "multicast/test_group.py::test_segment_missed_by_all_is_retransmitted_to_the_group",
    ),
    "a switch forgets the members of a multicast group": (
        "multicast/test_group.py::test_peer_that_loses_multicast_uses_its_link_and_later_rejoins",
        "runtime/network/test_group_multicast.py::test_network_without_multicast_is_reported",
    ),
    "gap repair takes half a second": (
        "wire/test_link.py::test_gap_is_requested_after_three_later_datagrams",
        "multicast/test_group.py::test_missed_segment_is_retransmitted_over_the_link",
        "gap-repair.txt",
    ),
    "large datagrams rely on IP fragmentation": (
        "transport/test_udp.py::test_payload_limit_is_smaller_off_loopback",
        "wire/test_endpoint.py::test_delivery_works_with_any_valid_datagram_size",
        "wire/test_delivery.py::test_large_message_between_small_ones_arrives_in_order",
    ),
    "the last message is lost and the loss is not detected": (
        "wire/test_delivery.py::test_lost_last_message_is_retransmitted",
        "multicast/test_group.py::test_loss_of_the_last_segment_is_detected",
        "lost-last-message.txt",
    ),
    "a pause of the event loop looks like a dead peer": (
        "core/test_pitfalls.py::test_follower_pause_is_not_mistaken_for_a_dead_leader",
        "core/elections/test_failure.py::test_local_pause_does_not_count_as_leader_silence",
    ),
}


@cache
def _tests_of(path: Path) -> frozenset[str]:
    tree = ast.parse(path.read_text("utf-8"))
    kinds = (ast.FunctionDef, ast.AsyncFunctionDef)
    return frozenset(node.name for node in ast.walk(tree) if isinstance(node, kinds))


@pytest.mark.slow
@pytest.mark.parametrize("trap", TRAPS)
def test_tests_listed_for_each_known_pitfall_exist(trap: str) -> None:
    for witness in TRAPS[trap]:
        file, _, name = witness.partition("::")
        if name:
            assert name in _tests_of(TESTS / file), witness
        elif witness.endswith(".txt"):
            assert (TESTS / "transcripts" / witness).is_file(), witness
        else:
            assert witness.removeprefix("bug ") in INJECTED_BUGS, witness


def test_every_transcript_and_injected_bug_is_listed_under_a_known_pitfall() -> None:
    named = {witness for witnesses in TRAPS.values() for witness in witnesses}
    transcripts = {path.name for path in (TESTS / "transcripts").glob("*.txt")}
    bugs = {f"bug {name}" for name in INJECTED_BUGS}
    assert transcripts - named == {"old-ballot-entry.txt"}
    assert bugs - named == {"bug minority-decides", "bug promise-before-sync"}
