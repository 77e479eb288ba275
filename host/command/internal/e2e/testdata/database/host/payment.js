/**
 * The handler of TestEventsUnderKills. It writes a row for each run.
 * @param {guesthand.Message} message
 */
export default function (message) {
  guesthand.sql`INSERT INTO payments VALUES (${message.id})`;
}
