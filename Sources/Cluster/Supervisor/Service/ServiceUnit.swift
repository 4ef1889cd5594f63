import Machines
import Primitives

/// The text of `martlet.service`: the one in the Debian package, and the one that a plain binary writes for itself.
public enum ServiceUnit {
  static let name = "martlet.service"
  /// The paths of the package's unit. Both name the same file on systems with a merged `/usr`.
  static let packagedPaths = ["/lib/systemd/system/\(name)", "/usr/lib/systemd/system/\(name)"]
  /// The path of the unit that a plain binary writes.
  static let ownPath = "/etc/systemd/system/\(name)"
  /// The first line of a unit that a plain binary wrote. The package's `postinst` knows it, too.
  static let ownMark = "# Written by 'martlet up --service'."

  /// Where a plain binary writes ``restartRule``. The package has it in `martlet.conf`.
  static let restartRulePath: String = "/etc/needrestart/conf.d/martlet-service.conf"
  /// Ubuntu's needrestart restarts services after unattended updates of their libraries, on all machines in one hour.
  static let restartRule: String = #"""
    # A restart must wait for 'check-restart', so needrestart lists this service and leaves it running.
    $nrconf{override_rc}{qr(^martlet\.service$)} = 0;

    """#

  /// - Parameter executable: an absolute path.
  public static func text(executable: String) throws -> String {
    // systemd takes no such path, however it is quoted.
    guard executable.hasPrefix("/"), !executable.utf8.contains(where: { $0 < 0x20 || "\"'\\$".utf8.contains($0) })
    else { throw StartFailure("systemd cannot run '\(executable)': move the program to /usr/local/bin/martlet") }
    let escaped = executable.map { $0 == "%" ? "%%" : String($0) }.joined()
    return """
      # Change it with 'systemctl edit martlet'.
      [Unit]
      Description=Martlet, a Kubernetes cluster's machine
      Documentation=man:martlet(1)
      Wants=network-online.target
      # At a shutdown the order is reversed: pods stop while the network and its file systems are there.
      After=network.target network-online.target remote-fs.target time-sync.target nftables.service containerd.service
      StartLimitIntervalSec=0

      [Service]
      Type=notify
      EnvironmentFile=-/etc/default/martlet
      # Becomes 'martlet up --keep-pods --data-dir \(DataDirectory.system)', or the command that
      # --service stored in \(ServiceSettings.path).
      ExecStart=\(escaped.contains(" ") ? "\"\(escaped)\"" : escaped) service run
      SyslogIdentifier=martlet
      # After a power cut the first machine waits for a quorum as long as it takes.
      TimeoutStartSec=infinity
      TimeoutStopSec=120
      Restart=always
      RestartSec=2
      # Pods outlive the service, and the next one takes them over. 'martlet down' and a shutdown end them.
      KillMode=process
      Delegate=yes
      OOMPolicy=continue
      LimitNOFILE=1048576
      LimitNPROC=infinity
      TasksMax=infinity

      [Install]
      WantedBy=multi-user.target

      """
  }
}
