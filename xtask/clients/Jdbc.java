import java.sql.*;
import java.util.*;

/**
 * What JDBC's metadata says, and what happens to an application's prepared statements while tables change under
 * them.
 *
 * usage: java -cp postgresql.jar Jdbc.java URL
 * Prints one JSON line per step: {"step": name, "ok": bool, "optional": bool, "error": text}.
 */
class Jdbc {
    interface Check { Object run() throws Exception; }

    static void step(String name, Object expected, Check check) {
        String error = null;
        try {
            Object found = check.run();
            if (!String.valueOf(expected).equals(String.valueOf(found))) error = found + " instead of " + expected;
        } catch (Exception caught) {
            error = caught.toString();
        }
        String shown = error == null ? "null" : '"' + error.replace("\\", "\\\\").replace("\"", "\\\"").replaceAll("\\s+", " ") + '"';
        System.out.println("{\"step\": \"JDBC: " + name + "\", \"ok\": " + (error == null) + ", \"optional\": false, \"error\": " + shown + "}");
    }

    /** The named columns of all rows. */
    static String all(ResultSet rows, String... columns) throws SQLException {
        StringJoiner lines = new StringJoiner("; ");
        while (rows.next()) {
            StringJoiner line = new StringJoiner(" ");
            for (String column : columns) line.add(String.valueOf(rows.getObject(column)));
            lines.add(line.toString());
        }
        return lines.toString();
    }

    public static void main(String[] arguments) throws Exception {
        String url = arguments[0];
        Connection connection = DriverManager.getConnection(url), other = DriverManager.getConnection(url);
        DatabaseMetaData data = connection.getMetaData();
        step("getPrimaryKeys", "order_id 1 order_items_pkey; line 2 order_items_pkey", () ->
            all(data.getPrimaryKeys(null, "public", "order_items"), "COLUMN_NAME", "KEY_SEQ", "PK_NAME"));
        step("getIndexInfo", "false order_items_pkey 1 order_id A; false order_items_pkey 2 line A; true order_items_product_id 1 product_id A", () ->
            all(data.getIndexInfo(null, "public", "order_items", false, true), "NON_UNIQUE", "INDEX_NAME", "ORDINAL_POSITION", "COLUMN_NAME", "ASC_OR_DESC"));
        step("getImportedKeys", "orders id order_id 0; products id product_id 3", () ->
            all(data.getImportedKeys(null, "public", "order_items"), "PKTABLE_NAME", "PKCOLUMN_NAME", "FKCOLUMN_NAME", "DELETE_RULE"));
        step("getColumns", "id int4 10 0 NO; sku text 2147483647 0 NO; name text 2147483647 0 NO; category text 2147483647 0 NO; price numeric 10 0 NO; stock int4 10 0 NO", () ->
            all(data.getColumns(null, "public", "products", null), "COLUMN_NAME", "TYPE_NAME", "COLUMN_SIZE", "NULLABLE", "IS_AUTOINCREMENT"));
        step("getTypeInfo", true, () -> all(data.getTypeInfo(), "TYPE_NAME").contains("jsonb"));
        step("getTables", "app child; public customers", () ->
            all(data.getTables(null, null, "c%", new String[] {"TABLE"}), "TABLE_SCHEM", "TABLE_NAME"));
        step("getBestRowIdentifier", "order_id; line", () ->
            all(data.getBestRowIdentifier(null, "public", "order_items", DatabaseMetaData.bestRowSession, true), "COLUMN_NAME"));
        step("getSQLKeywords", true, () -> data.getSQLKeywords().length() > 100);
        step("jsonb as an object", "{\"a\": 1}", () -> {
            ResultSet rows = connection.createStatement().executeQuery("SELECT '{\"a\":1}'::jsonb");
            rows.next();
            return rows.getObject(1);
        });
        step("setDate", "2024-07-03 2024-07-03 00:00:00.0", () -> {
            PreparedStatement query = connection.prepareStatement("SELECT ?::date AS day, ?::timestamp AS midnight");
            for (int i = 1; i <= 2; i++) query.setDate(i, java.sql.Date.valueOf("2024-07-03"));
            return all(query.executeQuery(), "day", "midnight");
        });
        Statement definitions = other.createStatement();
        for (String change : List.of("int>bigint", "bigint>int", "int>text", "int>numeric", "real>float8")) {
            String[] types = change.split(">");
            step("a prepared statement after " + change, "7 7", () -> {
                definitions.execute("DROP TABLE IF EXISTS tour_jdbc");
                definitions.execute("CREATE TABLE tour_jdbc (id int PRIMARY KEY, v " + types[0] + ")");
                definitions.execute("INSERT INTO tour_jdbc VALUES (1, 7)");
                PreparedStatement query = connection.prepareStatement("SELECT v FROM tour_jdbc WHERE id = ? /* " + change + " */");
                query.setInt(1, 1);
                // From the fifth time on it has a name on the server.
                for (int i = 0; i < 8; i++) query.executeQuery().close();
                definitions.execute("ALTER TABLE tour_jdbc ALTER v TYPE " + types[1]);
                String found = "";
                for (int i = 0; i < 2; i++) {
                    ResultSet rows = query.executeQuery();
                    rows.next();
                    found += (i == 0 ? "" : " ") + String.valueOf(rows.getObject(1)).replace(".0", "");
                }
                return found;
            });
        }
        step("SELECT * after columns were added, renamed and dropped", "2 7; 3 7; 2 7", () -> {
            definitions.execute("DROP TABLE IF EXISTS tour_jdbc");
            definitions.execute("CREATE TABLE tour_jdbc (id int PRIMARY KEY, v int)");
            definitions.execute("INSERT INTO tour_jdbc VALUES (1, 7)");
            PreparedStatement query = connection.prepareStatement("SELECT * FROM tour_jdbc WHERE id = ?");
            query.setInt(1, 1);
            for (int i = 0; i < 8; i++) query.executeQuery().close();
            String found = "";
            for (String change : List.of("RENAME v TO w", "ADD w2 int", "DROP w2")) {
                definitions.execute("ALTER TABLE tour_jdbc " + change);
                ResultSet rows = query.executeQuery();
                rows.next();
                found += (found.isEmpty() ? "" : "; ") + rows.getMetaData().getColumnCount() + " " + rows.getInt("w");
            }
            definitions.execute("DROP TABLE tour_jdbc");
            return found;
        });
    }
}
