#pragma once

// Reads X.509 certificates and checks their signatures, with the BoringSSL inside of swift-nio-ssl.
//
// swift-nio-ssl offers neither, and swift-certificates refuses certificates that Go accepts, such as those signed with
// RSA-PSS. Nothing here decides whom to trust: `TLSTrust` does.

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/// A parsed certificate. It never changes, so threads may share it.
struct x509_st;

struct cx509_facts {
  /// Seconds since 1970.
  int64_t not_before;
  int64_t not_after;
  /// Whether the basic constraints mark a CA.
  bool is_ca;
  /// Whether the certificate has version 1, which has no extensions.
  bool is_version_1;
  /// False if the key usage excludes signing certificates.
  bool may_sign_certificates;
  /// The most intermediate CAs that may follow this CA; negative for any number.
  long path_length;
  /// Whether the extended key usage allows each role. A certificate without that extension allows both.
  bool is_for_servers;
  bool is_for_clients;
  bool has_unknown_critical_extension;
  /// Whether the issuer has signed a hash by SHA-1 or MD5.
  bool has_weak_signature;
};

/// Returns null for bytes that are not a well-formed certificate in DER.
struct x509_st *_Nullable cx509_parse(const uint8_t *_Nonnull der, size_t count, struct cx509_facts *_Nonnull facts);
void cx509_free(struct x509_st *_Nonnull certificate);

/// Whether the issuer field of `certificate` is the subject of `issuer`.
bool cx509_names_issuer(struct x509_st *_Nonnull certificate, struct x509_st *_Nonnull issuer);
bool cx509_is_signed_by(struct x509_st *_Nonnull certificate, struct x509_st *_Nonnull issuer);
/// Whether the name constraints of `ca` permit all names of `certificate`.
bool cx509_permits_names(struct x509_st *_Nonnull ca, struct x509_st *_Nonnull certificate);

/// Writes the common name of the subject or of the issuer as a C string, which is empty if there is no such name.
void cx509_common_name(struct x509_st *_Nonnull certificate, bool of_issuer, char *_Nonnull text, int capacity);
