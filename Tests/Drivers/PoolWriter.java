import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;

/** Inserts rows through HikariCP, and prints the number of each that was acknowledged (DriverTests). */
class PoolWriter {
    public static void main(String[] arguments) throws InterruptedException, SQLException {
        HikariDataSource pool = new HikariDataSource();
        pool.setJdbcUrl(System.getenv("DATABASE_URL"));
        pool.setMaximumPoolSize(2);
        for (int number = 1; ; number++) {
            try (Connection connection = pool.getConnection();
                    PreparedStatement insert = connection.prepareStatement("insert into notes values (?, ?)")) {
                insert.setString(1, arguments[0]);
                insert.setInt(2, number);
                insert.executeUpdate();
                System.out.println(number);
            }
            Thread.sleep(50);
        }
    }
}
