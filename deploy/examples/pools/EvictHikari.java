import com.sun.tools.attach.AttachNotSupportedException;
import com.sun.tools.attach.VirtualMachine;
import java.io.IOException;
import java.util.Map;
import java.util.Set;
import javax.management.JMException;
import javax.management.MBeanServerConnection;
import javax.management.ObjectName;
import javax.management.remote.JMXConnector;
import javax.management.remote.JMXConnectorFactory;
import javax.management.remote.JMXServiceURL;

/**
 * Makes the HikariCP pools of running applications close their connections: idle ones at once, and the others when they are
 * returned. No query fails. The pools need {@code registerMbeans=true}.
 *
 * <pre>java EvictHikari.java TARGET...</pre>
 *
 * A target is the process id of a JVM of the same user on this machine, or a {@code service:jmx:} URL. The variables JMX_USER and
 * JMX_PASSWORD give the login for URLs.
 */
public final class EvictHikari {
    private EvictHikari() {}

    public static void main(String[] targets) throws AttachNotSupportedException, IOException, JMException {
        if (targets.length == 0) {
            exit("name the applications by process id or JMX URL");
        }

        for (String target : targets) {
            try (JMXConnector connector = connect(target)) {
                if (evict(connector.getMBeanServerConnection()) == 0) {
                    exit(target + " shows no HikariCP pool; set registerMbeans=true there");
                }
            }
        }
    }

    /** Returns the number of pools. */
    private static int evict(MBeanServerConnection server) throws IOException, JMException {
        Set<ObjectName> names = server.queryNames(new ObjectName("com.zaxxer.hikari:*"), null);
        names.removeIf(name -> String.valueOf(name.getKeyProperty("type")).startsWith("PoolConfig"));

        for (ObjectName pool : names) {
            server.invoke(pool, "softEvictConnections", null, null);
        }
        return names.size();
    }

    private static JMXConnector connect(String target) throws AttachNotSupportedException, IOException {
        if (!target.startsWith("service:jmx:")) {
            return JMXConnectorFactory.connect(new JMXServiceURL(localUrl(target)));
        }

        String user = System.getenv("JMX_USER");
        String[] login = {user, System.getenv("JMX_PASSWORD")};
        Map<String, String[]> settings = user == null ? Map.of() : Map.of(JMXConnector.CREDENTIALS, login);
        return JMXConnectorFactory.connect(new JMXServiceURL(target), settings);
    }

    private static String localUrl(String processId) throws AttachNotSupportedException, IOException {
        VirtualMachine machine = VirtualMachine.attach(processId);
        try {
            return machine.startLocalManagementAgent();
        } finally {
            machine.detach();
        }
    }

    private static void exit(String message) {
        System.err.println("EvictHikari: " + message);
        System.exit(1);
    }
}
