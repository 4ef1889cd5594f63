#pragma once

// Reads X.509 certificates, requests and revocation lists, and checks signatures, with swift-nio-ssl's BoringSSL.
//
// swift-nio-ssl offers neither, and swift-certificates refuses certificates that Go accepts, such as those signed with
// RSA-PSS. Nothing here decides whom to trust: `TLSTrust` does.

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/// A parsed certificate. It never changes, so threads may share it.
struct x509_st;
struct X509_name_st;
struct X509_req_st;
struct X509_crl_st;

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

bool cx509_has_same_issuer(struct x509_st *_Nonnull a, struct x509_st *_Nonnull b);
bool cx509_has_same_subject_and_key(struct x509_st *_Nonnull a, struct x509_st *_Nonnull b);

/// One attribute of a distinguished name, as it is encoded. The pointers live as long as the name.
struct cx509_attribute {
  const uint8_t *_Nullable oid;
  size_t oid_count;
  /// The value's ASN.1 type.
  int tag;
  const uint8_t *_Nullable value;
  size_t value_count;
};

/// Returns the subject or the issuer, which lives as long as the certificate.
struct X509_name_st *_Nonnull cx509_name(struct x509_st *_Nonnull certificate, bool of_issuer);
int cx509_attribute_count(struct X509_name_st *_Nonnull name);
struct cx509_attribute cx509_attribute_at(struct X509_name_st *_Nonnull name, int index);

/// Returns null for bytes that are not one PKCS #10 request in DER, signed with its own key.
struct X509_req_st *_Nullable cx509_request_parse(const uint8_t *_Nonnull der, size_t count);
void cx509_request_free(struct X509_req_st *_Nonnull request);
/// Returns the subject, which lives as long as the request.
struct X509_name_st *_Nonnull cx509_request_subject(struct X509_req_st *_Nonnull request);

/// The public key of a request. If it can't be read or has another algorithm, all fields are zero.
struct cx509_key {
  bool is_rsa;
  bool is_ecdsa;
  bool is_ed25519;
  /// The size of the curve, or of the modulus rounded up to whole bytes.
  int bits;
  /// Whether the request is signed with this key.
  bool has_signed;
};

/// Returns false for bytes that are not one PKCS #10 request in DER.
bool cx509_request_key(const uint8_t *_Nonnull der, size_t count, struct cx509_key *_Nonnull key);
bool cx509_has_key_of_request(struct x509_st *_Nonnull certificate, const uint8_t *_Nonnull der, size_t count);

/// Parses the revocation list that begins at `offset`, and moves `offset` behind it. Returns null if it is malformed.
struct X509_crl_st *_Nullable cx509_crl_parse(const uint8_t *_Nonnull der, size_t count, size_t *_Nonnull offset);
void cx509_crl_free(struct X509_crl_st *_Nonnull list);
/// Compares the serial number and the issuer, whose string types, ASCII case and extra spaces don't matter.
bool cx509_crl_contains(struct X509_crl_st *_Nonnull list, struct x509_st *_Nonnull certificate);
