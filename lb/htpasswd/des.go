package htpasswd

// The DES tables (FIPS 46-3). Bit positions are 1-based.
var (
	desPC1 = [56]uint8{57, 49, 41, 33, 25, 17, 9, 1, 58, 50, 42, 34, 26, 18, 10, 2, 59, 51, 43, 35, 27, 19, 11, 3, 60, 52, 44, 36,
		63, 55, 47, 39, 31, 23, 15, 7, 62, 54, 46, 38, 30, 22, 14, 6, 61, 53, 45, 37, 29, 21, 13, 5, 28, 20, 12, 4}
	desPC2 = [48]uint8{14, 17, 11, 24, 1, 5, 3, 28, 15, 6, 21, 10, 23, 19, 12, 4, 26, 8, 16, 7, 27, 20, 13, 2,
		41, 52, 31, 37, 47, 55, 30, 40, 51, 45, 33, 48, 44, 49, 39, 56, 34, 53, 46, 42, 50, 36, 29, 32}
	desP = [32]uint8{16, 7, 20, 21, 29, 12, 28, 17, 1, 15, 23, 26, 5, 18, 31, 10, 2, 8, 24, 14, 32, 27, 3, 9, 19, 13, 30, 6, 22, 11, 4, 25}
	// desS holds the S-boxes row by row, one hexadecimal digit per value.
	desS = [8]string{
		"e4d12fb83a6c59070f74e2d1a6cb953841e8d62bfc973a50fc8249175b3ea06d",
		"f18e6b34972dc05a3d47f28ec01a69b50e7ba4d158c6932fd8a13f42b67c05e9",
		"a09e63f51dc7b428d709346a285ecbf1d6498f30b12c5ae71ad069874fe3b52c",
		"7de3069a1285bc4fd8b56f03472c1ae9a690cb7df13e52843f06a1d8945bc72e",
		"2c417ab6853fd0e9eb2c47d150fa3986421bad78f9c5630eb8c71e2d6f09a453",
		"c1af92680d34e75baf427c9561de0b389ef528c3704a1db6432c95fabe17608d",
		"4b2ef08d3c975a61d0b7491ae35c2f8614bdc37eaf6805926bd814a7950fe23c",
		"d2846fb1a93e50c71fd8a374c56b0e927b419ce206adf35821e74a8dfc90356b",
	}
)

// cryptDigits is the base-64 alphabet of crypt(3).
const cryptDigits = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"

// desCrypt computes the traditional crypt(3) hash: a zero block encrypted 25 times by DES, with the expansion modified
// by a 12-bit salt. Only the first eight characters of the password are used. Each bit is stored in a byte, since speed
// does not matter here.
func desCrypt(password []byte, salt int) string {
	keys := desKeys(password)
	var expansion [48]uint8
	for i := range expansion {
		expansion[i] = uint8((i/6*4 + i%6 + 31) % 32)
	}
	for i := range 12 {
		if salt>>i&1 == 1 {
			expansion[i], expansion[i+24] = expansion[i+24], expansion[i]
		}
	}
	var left, right [32]uint8
	for range 25 { // the final and initial permutations cancel out between iterations
		for round := range keys {
			f := desRound(&right, &keys[round], &expansion)
			for i := range f {
				f[i] ^= left[i]
			}
			left = right
			right = f
		}
		left, right = right, left
	}
	return desEncode(&left, &right)
}

// desKeys returns the 16 round keys.
func desKeys(password []byte) (keys [16][48]uint8) {
	var key [64]uint8
	for i := range min(len(password), 8) {
		for j := range 7 {
			key[8*i+j] = password[i] >> (6 - j) & 1
		}
	}
	shifted := 0
	for round := range keys {
		shifted += 2
		if round == 0 || round == 1 || round == 8 || round == 15 {
			shifted--
		}
		for i, at := range desPC2 {
			half := int(at-1) / 28 * 28
			at := int(at-1) % 28
			keys[round][i] = key[desPC1[half+(at+shifted)%28]-1]
		}
	}
	return keys
}

func desRound(right *[32]uint8, key, expansion *[48]uint8) (out [32]uint8) {
	var in [48]uint8
	for i := range in {
		in[i] = right[expansion[i]] ^ key[i]
	}
	var boxed [32]uint8
	for i, box := range desS {
		b := in[6*i : 6*i+6]
		digit := box[(b[0]<<1|b[5])<<4|b[1]<<3|b[2]<<2|b[3]<<1|b[4]]
		if digit >= 'a' {
			digit -= 'a' - '9' - 1
		}
		for j := range 4 {
			boxed[4*i+j] = (digit - '0') >> (3 - j) & 1
		}
	}
	for i, at := range desP {
		out[i] = boxed[at-1]
	}
	return out
}

// desEncode applies the final permutation and encodes the block as crypt(3) does.
func desEncode(left, right *[32]uint8) string {
	var text [11]byte
	for i := range 66 {
		bit := uint8(0)
		if i < 64 {
			half := left
			at := 7 - i/8 + i%8/2*8
			if i%2 == 0 {
				half = right
			}
			bit = half[at]
		}
		text[i/6] = text[i/6]<<1 | bit
	}
	for i := range text {
		text[i] = cryptDigits[text[i]]
	}
	return string(text[:])
}
