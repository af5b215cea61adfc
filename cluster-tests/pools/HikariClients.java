import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.concurrent.atomic.AtomicLong;

/**
 * Busy clients of a HikariCP pool with its defaults, which never retry. Each transaction prints "ok TOKEN" or "failed ERROR".
 *
 * <pre>java HikariClients PORT USER PASSWORD DATABASE</pre>
 */
public final class HikariClients {
    private static final int CLIENTS = 4;
    /** Below the 500 ms after which HikariCP tests an idle connection. */
    private static final long PAUSE_MS = 100;
    private static final AtomicLong TOKENS = new AtomicLong();

    private HikariClients() {}

    public static void main(String[] arguments) {
        HikariDataSource pool = new HikariDataSource();
        pool.setJdbcUrl("jdbc:mysql://127.0.0.1:" + arguments[0] + "/" + arguments[3]);
        pool.setUsername(arguments[1]);
        pool.setPassword(arguments[2]);
        pool.setRegisterMbeans(true);

        for (int client = 0; client < CLIENTS; client++) {
            new Thread(() -> run(pool)).start();
        }
    }

    private static void run(HikariDataSource pool) {
        try {
            while (true) {
                System.out.println(book(pool, TOKENS.getAndIncrement()));
                Thread.sleep(PAUSE_MS);
            }
        } catch (InterruptedException interruption) {
            Thread.currentThread().interrupt();
        }
    }

    private static String book(HikariDataSource pool, long token) {
        try (Connection connection = pool.getConnection(); Statement statement = connection.createStatement()) {
            connection.setAutoCommit(false);
            statement.execute("UPDATE account SET entries = entries + 1 WHERE id = " + token % 100);
            statement.execute("INSERT INTO entry (token) VALUES (" + token + ")");
            connection.commit();
        } catch (SQLException error) {
            return "failed " + error.toString().replace('\n', ' ');
        }
        return "ok " + token;
    }
}
