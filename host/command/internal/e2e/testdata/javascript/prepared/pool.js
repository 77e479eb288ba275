// Reports how many sockets the first statement of a pool opens, and the settings that it finds.
import net from "node:net";
import pg from "pg";

const pool = new pg.Pool({ connectionString: "postgres://main", lock_timeout: 7000 });
pool.on("connect", (/** @type {{query: Function}} */ client) => client.query("SET work_mem = '5MB'"));
const stranger = new pg.Pool({ host: "other" });

/** @param {guesthand.Message} message */
export default async function (message) {
  let sockets = 0;
  net.Socket.prototype.connect = new Proxy(net.Socket.prototype.connect, {
    apply(connect, socket, args) {
      sockets++;
      return Reflect.apply(connect, socket, args);
    },
  });
  if (message.text === "option") pool.options.lock_timeout = 8000;
  if (message.text === "variable") process.env.PGOPTIONS = "-c search_path=public";
  const clients = pool.totalCount + stranger.totalCount;
  const { rows } = await pool.query("SELECT current_setting('work_mem') || ' ' || current_setting('lock_timeout') AS found");
  return `${clients} clients, ${sockets} sockets, ${rows[0].found}`;
}
