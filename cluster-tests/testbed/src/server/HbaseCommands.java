import java.io.BufferedOutputStream;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Random;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.hbase.Cell;
import org.apache.hadoop.hbase.CellUtil;
import org.apache.hadoop.hbase.HBaseConfiguration;
import org.apache.hadoop.hbase.HColumnDescriptor;
import org.apache.hadoop.hbase.HRegionLocation;
import org.apache.hadoop.hbase.HTableDescriptor;
import org.apache.hadoop.hbase.NamespaceDescriptor;
import org.apache.hadoop.hbase.ServerName;
import org.apache.hadoop.hbase.TableName;
import org.apache.hadoop.hbase.client.Admin;
import org.apache.hadoop.hbase.client.Connection;
import org.apache.hadoop.hbase.client.ConnectionFactory;
import org.apache.hadoop.hbase.client.Delete;
import org.apache.hadoop.hbase.client.Durability;
import org.apache.hadoop.hbase.client.Put;
import org.apache.hadoop.hbase.client.Result;
import org.apache.hadoop.hbase.client.ResultScanner;
import org.apache.hadoop.hbase.client.Scan;
import org.apache.hadoop.hbase.client.Table;
import org.apache.hadoop.hbase.client.replication.ReplicationAdmin;
import org.apache.hadoop.hbase.util.Bytes;

/**
 * Runs a command for each line of its input, and ends each answer with "ok" or "failed: WHY". Bytes are written as in HBase's
 * shell, and "-" is none.
 *
 * <pre>
 * namespace NAME
 * create TABLE SPLIT,SPLIT FAMILY:SETTING=VALUE:... ...
 * alter TABLE FAMILY SETTING VALUE
 * put TABLE ROW FAMILY QUALIFIER TIMESTAMP VALUE [ttl|unlogged]
 * delete TABLE ROW FAMILY QUALIFIER TIMESTAMP version|column|family|family-version
 * fill TABLE FAMILY ROWS COLUMNS BYTES    rows r000000 and so on, with random values
 * load TABLE ROWS                         random edits of the families a and b, until "stop", which tells their number
 * split TABLE ROW
 * move TABLE ROW                          to another region server
 * regions TABLE
 * dump TABLE FAMILY VERSIONS              row and qualifier in hex, the timestamp, the value's MD5
 * scan TABLE FAMILY                       the number of cells
 * peers
 * remove-peer ID
 * </pre>
 */
public final class HbaseCommands {
    private final Configuration configuration = HBaseConfiguration.create();
    private final PrintStream out = new PrintStream(new BufferedOutputStream(System.out));
    private final Connection connection;
    private final Admin admin;
    private Future<Long> load;
    private volatile boolean loading;

    private HbaseCommands() throws IOException {
        connection = ConnectionFactory.createConnection(configuration);
        admin = connection.getAdmin();
    }

    public static void main(String[] arguments) throws IOException {
        HbaseCommands commands = new HbaseCommands();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            try {
                commands.run(line.split(" +"));
                commands.out.println("ok");
            } catch (Exception error) {
                commands.out.println("failed: " + error.toString().replace('\n', ' '));
            }
            commands.out.flush();
        }
        System.exit(0);
    }

    private static byte[] bytes(String word) {
        return word.equals("-") ? new byte[0] : Bytes.toBytesBinary(word);
    }

    private static byte[] row(int number) {
        return Bytes.toBytes(String.format("r%06d", number));
    }

    private void run(String[] words) throws Exception {
        switch (words[0]) {
            case "namespace" -> admin.createNamespace(NamespaceDescriptor.create(words[1]).build());
            case "stop" -> {
                loading = false;
                out.println(load.get());
            }
            case "peers", "remove-peer" -> {
                try (ReplicationAdmin peers = new ReplicationAdmin(configuration)) {
                    if (words.length > 1) {
                        peers.removePeer(words[1]);
                    }
                    peers.listPeerConfigs().keySet().forEach(out::println);
                }
            }
            default -> run(TableName.valueOf(words[1]), words);
        }
    }

    private void run(TableName name, String[] words) throws Exception {
        try (Table table = connection.getTable(name)) {
            switch (words[0]) {
                case "create" -> create(name, words);
                case "alter" -> {
                    HColumnDescriptor family = new HColumnDescriptor(table.getTableDescriptor().getFamily(bytes(words[2])));
                    admin.disableTable(name);
                    admin.modifyColumn(name, family.setValue(words[3], words[4]));
                    admin.enableTable(name);
                }
                case "put" -> table.put(put(words));
                case "delete" -> table.delete(
                    delete(bytes(words[2]), bytes(words[3]), bytes(words[4]), Long.parseLong(words[5]), words[6]));
                case "fill" -> fill(table, bytes(words[2]), Arrays.stream(words, 3, 6).mapToInt(Integer::parseInt).toArray());
                case "load" -> {
                    loading = true;
                    load = Executors.newSingleThreadExecutor().submit(() -> load(name, Integer.parseInt(words[2])));
                }
                case "split" -> admin.split(name, bytes(words[2]));
                case "move" -> move(name, bytes(words[2]));
                case "regions" -> out.println(admin.getTableRegions(name).size());
                case "dump" -> dump(table, new Scan().addFamily(bytes(words[2])).setMaxVersions(Integer.parseInt(words[3])));
                case "scan" -> count(table, new Scan().addFamily(bytes(words[2])).setMaxVersions().setCacheBlocks(false));
                default -> throw new IllegalArgumentException(words[0]);
            }
        }
    }

    private void create(TableName name, String[] words) throws IOException {
        HTableDescriptor table = new HTableDescriptor(name);
        for (String word : Arrays.copyOfRange(words, 3, words.length)) {
            String[] parts = word.split("[:=]");
            HColumnDescriptor family = new HColumnDescriptor(parts[0]);
            for (int at = 1; at < parts.length; at += 2) {
                family.setValue(parts[at], parts[at + 1]);
            }
            table.addFamily(family);
        }
        byte[][] splits = Arrays.stream(words[2].split(",")).map(HbaseCommands::bytes).toArray(byte[][]::new);
        admin.createTable(table, words[2].equals("-") ? null : splits);
    }

    private static Put put(String[] words) {
        Put put = new Put(bytes(words[2])).addColumn(bytes(words[3]), bytes(words[4]), Long.parseLong(words[5]), bytes(words[6]));
        return switch (words.length > 7 ? words[7] : "") {
            case "ttl" -> put.setTTL(86_400_000L);
            case "unlogged" -> put.setDurability(Durability.SKIP_WAL);
            default -> put;
        };
    }

    private static Delete delete(byte[] row, byte[] family, byte[] qualifier, long timestamp, String kind) {
        Delete delete = new Delete(row);
        return switch (kind) {
            case "version" -> delete.addColumn(family, qualifier, timestamp);
            case "column" -> delete.addColumns(family, qualifier, timestamp);
            case "family" -> delete.addFamily(family, timestamp);
            case "family-version" -> delete.addFamilyVersion(family, timestamp);
            default -> throw new IllegalArgumentException(kind);
        };
    }

    private static void fill(Table table, byte[] family, int[] sizes) throws IOException {
        Random random = new Random();
        List<Put> puts = new ArrayList<>();
        long waiting = 0;
        for (int row = 0; row < sizes[0]; row++) {
            Put put = new Put(row(row));
            for (int column = 0; column < sizes[1]; column++) {
                byte[] value = new byte[sizes[2]];
                random.nextBytes(value);
                put.addColumn(family, Bytes.toBytes("q" + column), value);
            }
            puts.add(put);
            waiting += sizes[1] * (sizes[2] + 100L);
            if (waiting > 1 << 20 || row == sizes[0] - 1) {
                table.put(puts);
                puts.clear();
                waiting = 0;
            }
        }
    }

    /**
     * Timestamps are few and in any order, so that puts meet delete markers. Single versions are deleted only in b, which must keep
     * all: below a limit, what such a delete uncovers depends on compactions. So does, in 1.2.6, what a family's marker hides
     * if it lies behind a hidden cell of the empty qualifier; so that one is only put, and only in b.
     */
    private long load(TableName name, int rows) throws IOException, InterruptedException {
        String[] deletes = {"column", "family", "version", "family-version"};
        Random random = new Random();
        long edits = 0;
        long base = System.currentTimeMillis();
        try (Table table = connection.getTable(name)) {
            for (; loading; edits++) {
                boolean keepsAll = random.nextBoolean();
                byte[] family = bytes(keepsAll ? "b" : "a");
                byte[] row = row(random.nextInt(100) * (rows / 100));
                byte[] qualifier = bytes("q" + random.nextInt(3));
                long timestamp = base + edits / 500 + random.nextInt(12);
                if (random.nextInt(4) == 0) {
                    table.delete(delete(row, family, qualifier, timestamp, deletes[random.nextInt(keepsAll ? 4 : 2)]));
                } else {
                    byte[] value = new byte[random.nextInt(20)];
                    random.nextBytes(value);
                    boolean unnamed = keepsAll && random.nextInt(8) == 0;
                    table.put(new Put(row).addColumn(family, unnamed ? bytes("-") : qualifier, timestamp, value));
                }
                Thread.sleep(3);
            }
        }
        return edits;
    }

    private HRegionLocation locate(TableName name, byte[] row) throws IOException {
        return connection.getRegionLocator(name).getRegionLocation(row, true);
    }

    private void move(TableName name, byte[] row) throws IOException, InterruptedException {
        HRegionLocation from = locate(name, row);
        ServerName to = admin.getClusterStatus().getServers().stream()
            .filter(server -> !server.equals(from.getServerName())).findFirst().orElseThrow();
        admin.move(from.getRegionInfo().getEncodedNameAsBytes(), Bytes.toBytes(to.getServerName()));
        for (int looks = 0; !locate(name, row).getServerName().equals(to); looks++) {
            if (looks > 1200) {
                throw new IOException("the region has not moved");
            }
            Thread.sleep(100);
        }
    }

    private void dump(Table table, Scan scan) throws Exception {
        HexFormat hex = HexFormat.of().withUpperCase();
        MessageDigest md5 = MessageDigest.getInstance("MD5");
        try (ResultScanner rows = table.getScanner(scan)) {
            for (Result row : rows) {
                for (Cell cell : row.rawCells()) {
                    out.println(hex.formatHex(CellUtil.cloneRow(cell)) + " " + hex.formatHex(CellUtil.cloneQualifier(cell)) + " "
                        + cell.getTimestamp() + " " + hex.formatHex(md5.digest(CellUtil.cloneValue(cell))));
                }
            }
        }
    }

    private void count(Table table, Scan scan) throws IOException {
        long cells = 0;
        try (ResultScanner rows = table.getScanner(scan)) {
            for (Result row : rows) {
                cells += row.size();
            }
        }
        out.println(cells);
    }
}
